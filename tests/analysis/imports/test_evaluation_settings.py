"""The model and the settings that an evaluation has recorded decide whether there is a test."""

import pytest

from minrl import open_study
from minrl.analysis.measures import evaluation_settings as names
from tests.analysis.imports.reading import read, read_and_describe
from tests.analysis.imports.test_layouts import csv, curve, lines, write

RUNS = [(name, seed, 0.5 + gain * (1 + seed / 10)) for name, gain in (("grpo", 0), ("new", 0.1)) for seed in (1, 2, 3)]


def lm_eval(value, model, revision="main", temperature=0, limit=None):
    return {
        "results": {"math": {"exact_match,none": value}},
        "group_subtasks": {"math": ["algebra"]},
        "configs": {"algebra": {"generation_kwargs": {"temperature": temperature}}},
        "config": {"model_args": f"pretrained={model},revision={revision}", "limit": limit},
    }


def lighteval(value, model, revision="main", temperature=0, limit=None):
    config = {"revision": revision, "generation_parameters": {"temperature": temperature, "seed": round(value * 999)}}
    general = {"model_name": model, "max_samples": limit, "model_config": config}
    return {"config_general": general, "results": {"math|0": {"extractive_match": value}}}


def old_lighteval(*arguments, **settings):
    content = lighteval(*arguments, **settings)
    content["config_general"] |= content["config_general"].pop("model_config")
    return content


def inspect(value, model, revision="main", temperature=0, limit=None):
    return {
        "version": 2,
        "status": "success",
        "eval": {
            "task": "math",
            "model": f"hf/{model}",
            "model_args": {"revision": revision},
            "config": {"limit": limit},
        },
        "plan": {"config": {"temperature": temperature, "max_connections": round(value * 999)}},
        "results": {"scores": [{"name": "match", "metrics": {"accuracy": {"value": value}}}]},
    }


each_tool = pytest.mark.parametrize("tool", [lm_eval, lighteval, inspect])


def evaluate(folder, tool, model="out/{name}-seed{seed}", day=1, runs=RUNS, **settings):
    for name, seed, value in runs:
        content = tool(value, model.format(name=name, seed=seed), **settings)
        write(folder, {f"{name}-seed{seed}/results_2026-01-0{day}T10-00-00.json": content})
    return folder


def verdict(source, against="grpo", **options):
    return str(open_study(source, **options).table(against).brief)


@each_tool
def test_seeds_that_evaluate_one_model_give_no_test(tmp_path, tool):
    assert "is better" in verdict(evaluate(tmp_path / "a", tool))
    assert "evaluate one model (lab/qwen-7b-new)" in verdict(evaluate(tmp_path / "b", tool, "lab/qwen-7b-{name}"))


def test_checkpoints_of_one_run_are_one_model(tmp_path):
    for day in (1, 2):
        evaluate(tmp_path, lm_eval, f"/out/{{name}}/checkpoint-{day}00", day)
    assert "evaluate one model (/out/new)" in verdict(tmp_path)


def test_the_untrained_model_may_be_evaluated_with_several_seeds(tmp_path):
    evaluate(tmp_path, lm_eval, "Qwen/Qwen3-4B", runs=[("base", seed, 0.3 + seed / 99) for seed in (1, 2, 3)])
    assert "better" in verdict(evaluate(tmp_path, lm_eval, runs=RUNS[3:]), "base").splitlines()[0]


@each_tool
def test_a_revision_that_is_a_step_counts_as_one(tmp_path, tool):
    evaluate(tmp_path, tool, revision="step500")
    evaluate(tmp_path, tool, day=2, runs=[(name, seed, 0.7 - value) for name, seed, value in RUNS], revision="step100")
    assert open_study(tmp_path).compare("new", "grpo").effect == pytest.approx(0.12)


def test_other_revisions_are_other_models(tmp_path):
    folder = evaluate(tmp_path / "f", lm_eval, revision="abc")
    assert read_and_describe(folder).doubts == []
    assert "abc, xyz" in read_and_describe(evaluate(folder, lm_eval, day=2, revision="xyz")).doubts[0].question


@each_tool
def test_only_an_evaluation_with_the_same_settings_is_a_repeat(tmp_path, tool):
    folder = evaluate(evaluate(tmp_path / "f", tool), tool, day=2)
    assert read_and_describe(evaluate(folder, tool, day=3, temperature=1, limit=10)).doubts == []
    (doubt,) = read_and_describe(evaluate(folder, tool, day=4, temperature=1)).doubts
    assert "in one folder differ in eval_" in doubt.question
    assert "is better" in verdict(folder, newest=True)


@pytest.mark.parametrize("tool", [lm_eval, lighteval, old_lighteval, inspect])
def test_another_temperature_gives_no_test(tmp_path, tool):
    evaluate(tmp_path, tool, runs=RUNS[:3])
    assert "measured with another eval_" in verdict(evaluate(tmp_path, tool, runs=RUNS[3:], temperature=0.6))


@pytest.mark.parametrize(
    ("check", "fitting", "others"),
    [
        (names.is_numeric_eval_setting, "n-shot,# shots,No. of shots,Few-shot,Eval temperature", "GSM8K (5-shot)"),
        (names.is_sampling_setting, "Temp.,T,Top-p,topP,rollout.temperature", "t,attempt"),
        (names.is_length_limit, "Max tokens,Max. new tokens,max_len", "Avg. tokens,completions/max_length"),
        (names.is_training_length, "Training steps,ckpt_step,# epochs", "Warmup steps,Steps per second,ckpt"),
        (names.is_problem_count, "# problems,number_of_questions,Test size", "# tests passed,Total test accuracy"),
    ],
)
def test_names_of_settings_count_by_their_words(check, fitting, others):
    assert list(filter(check, f"{fitting},{others}".split(","))) == fitting.split(",")


@pytest.mark.parametrize("column", ["# shots", "T", "Max tokens", "Training steps", "ckpt"])
def test_a_column_with_a_setting_must_agree(tmp_path, column):
    for is_equal in (True, False):
        rows = [{"method": v, "seed": s, column: 5 if is_equal else len(v), "accuracy": x} for v, s, x in RUNS]
        assert ("is better" in verdict(write(tmp_path / str(is_equal), {"r.csv": csv(rows)}))) == is_equal


@pytest.mark.parametrize("column", ["Training steps", "ckpt"])
def test_the_untrained_model_may_have_fewer_steps(tmp_path, column):
    rows = [{"method": v, "seed": s, column: 500, "accuracy": x} for v, s, x in RUNS[3:]]
    rows.append({"method": "base", "seed": 1, column: 0, "accuracy": 0.3})
    assert "better" in verdict(write(tmp_path, {"r.csv": csv(rows)}), "base").splitlines()[0]


@pytest.mark.parametrize("training_seeds", [[1], [7, 8, 9]])
def test_the_seed_of_training_comes_before_another_one(tmp_path, training_seeds):
    rows = [
        {"method": v, "Train seed": t, "seed": s, "accuracy": x + t / 99} for v, s, x in RUNS for t in training_seeds
    ]
    study, _ = read(write(tmp_path, {"r.csv": csv(rows)}))
    assert {cell.seed for cell in study.cells} == set(training_seeds)
    assert ("is better" in verdict(tmp_path, axis="seed")) == (len(training_seeds) > 1)


def test_seeds_in_names_do_not_overrule_the_seed_of_training(tmp_path):
    files = {f"{v}-seed{s}.json": {"train_seed": 1, "accuracy": x} for v, s, x in RUNS}
    (doubt,) = read_and_describe(write(tmp_path / "f", files)).doubts
    assert "the same train_seed" in doubt.question


def shards(folder, first, second):
    return write(
        folder,
        {
            f"{v}-seed{s}/{name}.jsonl": lines({"id": n, "correct": n < 100 * x} for n in range(start, 100, 2))
            for v, s, x in RUNS
            for start, name in enumerate((first, second))
        },
    )


def test_shards_give_a_draft_and_a_study_file_joins_them(tmp_path):
    assert "rank0, rank1" in read_and_describe(shards(tmp_path / "a", "rank0", "rank1")).doubts[0].question
    assert read_and_describe(shards(tmp_path / "b", "rank1", "rank16")).doubts == []
    text = 'files: "{variant}-seed{seed}/rank*.jsonl"\nproblem: id\nmetrics: {accuracy: correct}\n'
    study = open_study(write(tmp_path / "a", {"study.yaml": text}))
    assert study.compare("new", "grpo").effect == pytest.approx(0.12, abs=0.01)


def compare_new(folder, files):
    return open_study(write(folder, files)).table("grpo").brief


@pytest.mark.parametrize(("key", "is_tested"), [("val_acc", False), ("test_acc", True), ("accuracy", True)])
def test_validation_is_not_compared_with_test(tmp_path, key, is_tested):
    rows = [{"method": name, "seed": seed, key if name == "new" else "test_acc": x} for name, seed, x in RUNS]
    text = repr(compare_new(tmp_path, {"r.csv": csv(rows)}))
    assert ("split (new: val; grpo: test)" in text, "is better" in text) == (not is_tested, is_tested), text


@pytest.mark.parametrize(("key", "is_tested"), [("data_path", False), ("data_name", False), ("train_data_path", True)])
def test_the_data_of_an_evaluation_must_agree(tmp_path, key, is_tested):
    files = {f"{name}_seed{seed}.json": {"accuracy": x, key: f"set{len(name)}.jsonl"} for name, seed, x in RUNS}
    text = repr(compare_new(tmp_path, files))
    assert ("different problems" in text, "is better" in text) == (not is_tested, is_tested), text


def test_a_training_log_may_name_other_data(tmp_path):
    files = {}
    for name, seed, x in RUNS:
        files[f"{name}_seed{seed}/log.jsonl"] = lines(curve(x, "val/accuracy"))
        files[f"{name}_seed{seed}/config.json"] = {"data_path": f"set{len(name)}.jsonl"}
    assert "is better" in repr(compare_new(tmp_path, files))


@pytest.mark.parametrize("key", ["openai/gsm8k/acc/mean@1", "gsm8k/acc/mean@4", "gsm8k/acc/mean@1"])
def test_the_training_reward_does_not_silently_replace_held_out_results_of_other_names(tmp_path, key):
    def log(name, x):
        held_out = key if name == "new" else "gsm8k/acc/mean@1"
        return "".join(f"step:{n} - critic/score/mean:{x} - val-core/{held_out}:{1 - x}\n" for n in range(1, 9))

    folder = write(tmp_path / "f", {f"{name}_s{seed}.log": log(name, x) for name, seed, x in RUNS})
    questions = [doubt.question for doubt in read_and_describe(folder).doubts]
    assert [key in question for question in questions] == [True] * (key != "gsm8k/acc/mean@1")
    assert not read_and_describe(folder, metrics=("critic/score/mean",)).doubts


@pytest.mark.parametrize("role", ["benchmark", "condition"])
@pytest.mark.parametrize(("word", "is_tested"), [("ood", False), ("id", True)])
def test_a_stated_benchmark_of_one_variant_is_not_compared_with_another(tmp_path, role, word, is_tested):
    files = {f"{name}_{word if name == 'new' else 'id'}_seed{seed}.json": {"accuracy": x} for name, seed, x in RUNS}
    study = open_study(write(tmp_path, files), pattern=f"{{variant}}_{{{role}}}_seed{{seed}}")
    assert study.compare("new", "grpo").is_tested is is_tested
    assert bool(study.require("accuracy >= 0.01", against="grpo")) is is_tested


@pytest.mark.parametrize(
    ("column", "first", "second", "is_tested"),
    [
        ("task", "countdown", "sudoku", False),
        ("Evaluated on", "test", "train", False),
        ("votes", 1, 64, False),
        ("enable_thinking", False, True, False),
        ("num_samples", 1319, 100, False),
        ("num_samples", 4, 8, True),  # the size of a group, because the scores are no multiples of 1/8
        ("actor_rollout_ref.rollout.val_kwargs.temperature", "greedy", 1, False),
        ("eval_on_start", "yes", "no", True),
    ],
)
def test_a_column_that_describes_the_evaluation_must_agree(tmp_path, column, first, second, is_tested):
    rows = [{"method": n, "seed": s, "acc": x + s / 99, column: first if n == "grpo" else second} for n, s, x in RUNS]
    assert open_study(write(tmp_path, {"r.csv": csv(rows)})).compare("new", "grpo").is_tested is is_tested


@pytest.mark.parametrize(
    ("argument", "is_tested"), [("enable_thinking=True", False), ("max_gen_toks=9", False), ("dtype=auto", True)]
)
def test_arguments_of_the_model_that_change_its_responses_must_agree(tmp_path, argument, is_tested):
    files = {}
    for name, seed, x in RUNS:
        content = lm_eval(x, f"/ckpt/{name}_{seed}", revision=f"main,{argument}" if name == "new" else "main")
        files[f"{name}-seed{seed}/__ckpt__{name}_{seed}/results.json"] = content
    assert open_study(write(tmp_path, files)).compare("new", "grpo").is_tested is is_tested


@pytest.mark.parametrize(
    ("line", "other", "effect"),
    [
        ("step {step} val_acc={x} on gsm8k", "step {step} val_acc={x} on math500", None),
        ("[countdown] step {step} acc={x}", "[sudoku] step {step} acc={x}", None),
        ("step {step} val_acc={x} on gsm8k", "step {step} val_acc={x} on GSM8K", 0.12),
        (
            "step {step} acc=0.9 (train)\nstep {step} acc={x} (eval)",
            "step {step} acc=0.1 (train)\nstep {step} acc={x} (eval)",
            0.12,
        ),
    ],
)
def test_the_words_of_a_printed_line_show_what_was_measured(tmp_path, line, other, effect):
    def log(name, x):
        return "".join((line if name == "grpo" else other).format(step=step, x=x) + "\n" for step in (10, 20, 30, 40))

    files = {f"{name}_seed{seed}.log": log(name, x) for name, seed, x in RUNS}
    found = open_study(write(tmp_path, files)).compare("new", "grpo")
    assert (found.effect if found.is_tested else None) == pytest.approx(effect)


@pytest.mark.parametrize(
    ("column", "word"), [("accuracy drop", "higher"), ("acc_degradation", "higher"), ("accuracy", "better")]
)
def test_a_larger_drop_is_not_better(tmp_path, column, word):
    rows = [{"method": name, "seed": seed, column: x} for name, seed, x in RUNS]
    assert f"new is {word}" in repr(compare_new(tmp_path, {"r.csv": csv(rows)}))


@pytest.mark.parametrize(("end", "values"), [("0.", [0.4, 0.5]), ("0\n", [0.4, 0.5, 0]), ("0.6", [0.4, 0.5, 0.6])])
def test_a_printed_number_that_is_cut_off_is_no_result(tmp_path, end, values):
    log = f"step 1 val_acc=0.4\nstep 2 val_acc=0.5\nstep 3 val_acc={end}"
    [cell] = read(write(tmp_path, {"grpo.log": log}))[0].cells
    assert cell.run.metrics["val_acc"][1].tolist() == values
