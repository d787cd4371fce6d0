"""The plan for a recent model: from its config.json alone, with honest lengths, and with variants that differ."""

import json
import re

import pytest

from minrl.records.directory import get_rehearsal_report
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate.measured_lengths import with_measured_lengths
from minrl.sweeps.planning.trials import expand_to_trials
from tests.small_model import small_settings, sums, write_model, write_rows

COMMON = {"hidden_size": 2560, "max_position_embeddings": 40960, "tie_word_embeddings": True, "eos_token_id": 1}
QWEN3_4B = COMMON | {
    "architectures": ["Qwen3ForCausalLM"],
    "model_type": "qwen3",
    "vocab_size": 151936,
    "intermediate_size": 9728,
    "num_hidden_layers": 36,
    "num_attention_heads": 32,
    "num_key_value_heads": 8,
    "head_dim": 128,
}
QWEN3_5_4B = {
    "architectures": ["Qwen3_5ForConditionalGeneration"],
    "model_type": "qwen3_5",
    "tie_word_embeddings": True,
    "text_config": COMMON
    | {
        "vocab_size": 248320,
        "intermediate_size": 9216,
        "num_hidden_layers": 32,
        "num_attention_heads": 16,
        "num_key_value_heads": 4,
        "head_dim": 256,
    },
}
LONG = "rollout.max_response_length=16000"
GUESS = "the forecast expects responses of"


@pytest.fixture
def plan(minrl, write_spec, tmp_path):
    """The output of a dry run for eight GPUs, with a model of which there is only the config.json."""

    def planned(config, *settings, **spec):
        folder = tmp_path / config["model_type"]
        folder.mkdir(exist_ok=True)
        (folder / "config.json").write_text(json.dumps(config))
        rows = write_rows(tmp_path / "mine.jsonl", sums(range(400)))
        overrides = [f"model.path={folder}", f"task.params.train={rows}", *settings]
        spec = {"variants": {"grpo": ["algorithm=grpo"]}, "seeds": [0]} | spec
        planned.file = write_spec(scale="one_gpu", overrides=overrides, resources={"gpus": 1}, **spec)
        code, output = minrl("sweep", str(planned.file), "--dry-run", "--machine", "8xH200")
        assert code == 0, output
        return output

    return planned


def read_hours(output):
    [hours] = re.findall(r"GPU-hours \(([\d.,]+) expected\)", output)
    return float(hours.replace(",", ""))


def test_a_model_with_linear_attention_costs_about_as_much_as_its_predecessor(plan):
    assert 0.5 < read_hours(plan(QWEN3_5_4B)) / read_hours(plan(QWEN3_4B)) < 2


def test_a_stated_or_a_rehearsed_length_replaces_the_guess(plan, runs_dir):
    guessed, stated = plan(QWEN3_4B, LONG), plan(QWEN3_4B, LONG, "rollout.expected_response_length=8000")
    assert GUESS in guessed
    assert GUESS not in stated
    assert read_hours(stated) > 5 * read_hours(guessed)
    report = get_rehearsal_report(runs_dir, load_spec(plan.file).name)
    report.parent.mkdir(parents=True)
    settings = {"model.path": "~/qwen3", "rollout.max_response_length": 16000}
    trial = {"variants": ["grpo"], "settings": settings, "measured": {"response_tokens": 8000.0}}
    for is_shrunk, expected in ((True, guessed), (False, stated)):
        report.write_text(json.dumps({"trials": [trial | {"is_shrunk": is_shrunk}]}))
        assert read_hours(plan(QWEN3_4B, LONG)) == read_hours(expected)


def test_a_finished_trial_gives_its_length_to_trials_with_its_model_and_limit(
    minrl, write_spec, trained_here, tmp_path
):
    settings = small_settings(write_model(tmp_path / "model"), write_rows(tmp_path / "mine.jsonl", sums(range(60))))
    file = write_spec(overrides=[*settings, "rollout.max_response_length=5"], variants={"a": ["algorithm=grpo"]})
    assert minrl("sweep", str(file), "--offline")[0] == 0
    lengths = []
    for limit in (5, 6):
        spec = load_spec(write_spec(name="other", overrides=[*settings, f"rollout.max_response_length={limit}"]))
        [trial, *_] = with_measured_lengths(expand_to_trials(spec), trained_here)
        lengths.append(trial.config.rollout.expected_response_length)
    assert lengths == [5, None], "a random model hardly ever ends its response"


def test_a_variant_that_does_not_fit_is_named(plan):
    variants = {"adapted": ["model.lora_rank=8"], "whole": []}
    output = plan(QWEN3_4B | {"num_hidden_layers": 150}, "algorithm=grpo", variants=variants)
    assert re.search(r"warning: whole: .*GiB", output)
    assert "adapted: " not in "".join(re.findall(r"warning: .*", output))


@pytest.mark.parametrize(("known", "code"), [("low", 0), ("high", 2)])
def test_variants_with_other_template_arguments_need_other_prompts(minrl, write_spec, tmp_path, known, code):
    model = write_model(tmp_path / "model")
    template = model / "chat_template.jinja"
    template.write_text(f"{{{{ 'L' if effort == '{known}' else 'M' }}}}{template.read_text()}")
    variants = {name: ["algorithm=grpo", f"model.chat_template_kwargs.effort={name}"] for name in ("low", "max")}
    settings = small_settings(model, write_rows(tmp_path / "mine.jsonl", sums(range(60))))
    exit_code, output = minrl("sweep", str(write_spec(overrides=settings, variants=variants)), "--dry-run")
    assert (exit_code, "get the same prompts" in output) == (code, bool(code)), output
