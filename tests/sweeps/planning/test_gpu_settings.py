"""What `minrl init` adds to save GPU hours, and what the forecast makes of it."""

import pytest

import minrl
from minrl.sweeps.file.spec import load_spec
from minrl.trainer.config.compose import compose
from minrl.trainer.trial.forecast.compute_time import eval_share_of_responses
from minrl.trainer.trial.forecast.estimate import estimate_trial_resources
from minrl.trainer.trial.forecast.fitting import with_settings
from minrl.trainer.trial.forecast.recomputation import choose_recomputation


def written(tmp_path, *settings, sweep="paper", scale="paper_qwen_7b", variant="grpo"):
    spec = load_spec(minrl.init(sweep, *settings, scale=scale, variants=variant, out=tmp_path / "mine.yaml"))
    return compose([f"scale={spec.scale}", *spec.overrides, *spec.variants[variant]])


@pytest.mark.parametrize(
    ("scale", "heldout"), [("paper_qwen_7b", 1446), ("paper_llama_3b", 1446), ("paper_qwen_1_5b", 5000)]
)
def test_evaluation_is_at_most_a_fifth_of_the_responses(scale, heldout, tmp_path):
    config = written(tmp_path, scale=scale)
    assert (
        eval_share_of_responses(config, heldout) <= 0.2 < eval_share_of_responses(compose([f"scale={scale}"]), heldout)
    )
    assert config.evaluation.final_k >= 16
    assert config.evaluation.final_problems is None


def test_evaluation_share_at_the_papers_settings():
    """61 evaluations with 16 responses, two with 64 and one greedy response, against 300 steps of 4,096."""
    evaluated = 1446 * (61 * 16 + 2 * 64 + 1)
    assert eval_share_of_responses(compose(["scale=paper_qwen_7b"]), 1446) == evaluated / (evaluated + 300 * 4096)


def test_a_setting_of_the_user_stays(tmp_path):
    config = written(tmp_path, "evaluation.every=3", "rollout.score_problems=null")
    assert (config.evaluation.every, config.rollout.score_problems, config.evaluation.k) == (3, None, 4)


@pytest.mark.parametrize("scale", ["paper_small", "paper_24gb", "one_gpu", "paper_qwen_1_5b", "paper_llama_3b"])
def test_a_new_file_recomputes_nothing_and_older_files_stay_as_they_are(scale, tmp_path):
    config, usual = written(tmp_path, scale=scale), compose([f"scale={scale}"]).engine
    assert not config.engine.gradient_checkpointing
    assert config.engine.logit_chunk_tokens == config.engine.micro_batch_tokens
    assert not estimate_trial_resources(config).warnings
    assert (usual.gradient_checkpointing, usual.micro_batch_tokens, usual.logit_chunk_tokens) == (True, 16384, 1024)


def test_as_many_layers_are_stored_as_leave_a_fifth_of_the_gpu_free(tmp_path):
    config = written(tmp_path, "rollout.gpu_memory_utilization=0.3")  # so that updates need more than sampling
    with_one_more = with_settings(config, {"engine.stored_layers": config.engine.stored_layers + 1})
    assert estimate_trial_resources(config).gpu_share <= 0.8 < estimate_trial_resources(with_one_more).gpu_share


@pytest.mark.parametrize(
    "setting",
    [
        "engine.micro_batch_tokens=8192",
        "engine.dtype=float32",
        "model.lora_rank=0",
        "model.path=Qwen/Qwen2.5-Math-7B",
        "resources.gpus=0.5",
    ],
)
def test_all_is_recomputed_if_memory_is_short_or_uncertain(setting, tmp_path):
    engine = written(tmp_path, setting, scale="paper_24gb").engine
    assert (engine.gradient_checkpointing, engine.stored_layers, engine.logit_chunk_tokens) == (True, 0, 1024)


def test_the_variant_that_needs_the_most_memory_decides():
    """Both responses of a DPO pair are in one pass, whatever the size of micro-batches."""
    grpo, dpo = (compose(["scale=paper_small", f"algorithm={name}"]) for name in ("grpo", "dpo"))
    assert choose_recomputation([grpo, dpo]) == choose_recomputation([dpo]) != choose_recomputation([grpo])


@pytest.mark.long
def test_the_engine_spends_at_most_a_tenth_more_than_needed(tmp_path):
    from benchmarks.work import measure_shrunk_flop_ratio

    config = written(tmp_path, scale="paper_qwen_1_5b", variant="raft")
    recomputing = with_settings(config, {"engine.gradient_checkpointing": True})
    assert 1 <= measure_shrunk_flop_ratio(config) <= 1.1 < measure_shrunk_flop_ratio(recomputing)


def test_the_forecast_includes_dynamic_sampling():
    def sampling(*settings):
        found = estimate_trial_resources(compose(["scale=paper_qwen_7b", *settings]))
        return found.work.responses, found.seconds.sample

    once, rounds = sampling("algorithm=grpo"), sampling("algorithm=dapo")
    ahead = sampling("algorithm=dapo", "rollout.resample_ahead=true")
    assert once[0] == 4096
    assert rounds[0] == pytest.approx(2 * 4096, rel=0.01)
    assert 2 * 4096 < ahead[0] < 2.1 * 4096
    assert once[1] < ahead[1] < rounds[1] / 2


RELEASED = r" Let's think step by step and output the final answer within \boxed{}."


@pytest.mark.parametrize("scale", ["paper_qwen_7b", "paper_llama_3b", "paper_qwen_1_5b", "paper_24gb"])
def test_a_new_file_has_the_authors_data_and_prompt_and_keeps_little(scale, tmp_path):
    config, usual = written(tmp_path, scale=scale), compose([f"scale={scale}"]).task.params
    params = config.task.params
    assert (params["train"], params["instruction"], params["eval"]) == ("data/numina_authors", RELEASED, usual["eval"])
    assert (usual["train"], usual["instruction"][0]) == ("data/numina_math", "\n")
    assert (config.trainer.keep_state, config.model.lora_merge) == (False, scale != "paper_24gb")


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ("task=gsm8k", {"train": "data/gsm8k_train", "system": None}),
        ("task.params.train=data/gsm8k", {"train": "data/gsm8k", "system": None, "instruction": RELEASED}),
        ("task.data.numina_math.source=copy", {"train": "data/numina_math"}),
        ("task.params.instruction=Go", {"train": "data/numina_authors", "instruction": "Go"}),
        ("task.params.chat=false", {"train": "data/numina_authors", "system": None}),
    ],
)
def test_the_data_and_prompt_of_the_user_stay(setting, expected, tmp_path):
    assert expected.items() <= written(tmp_path, setting).task.params.items()
