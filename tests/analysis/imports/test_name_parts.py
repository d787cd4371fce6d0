"""A part of a name that may be a variant, a seed or a condition gives a draft. A clear name gives none."""

import json

import pytest

from minrl import open_study
from tests.analysis.imports.reading import read_and_describe
from tests.analysis.imports.test_layouts import csv, curve, lines, state, write

TIME = "2026-01-02T10-00-00.000000"


def lm_eval(value):
    return {
        "results": {"gsm8k": {"exact_match,flexible-extract": value}},
        "model_name_sanitized": "m",
        "config": {"model_args": "pretrained=m"},
    }


def lighteval(value):
    results = {"math_500|0": {"extractive_match": value}, "all": {"extractive_match": value}}
    return {"config_general": {"lighteval_sha": "?", "model_name": "m"}, "results": results}


def each_file(path, content):
    return lambda values: {path.format(name): content(value) for name, value in values.items()}


def printed(line):
    return each_file("{}.log", lambda value: "".join(line % (step, value * step / 40) for step in (10, 20, 30, 40)))


# Each gets the result of each run by its name, and gives the files.
FINALS = {
    "JSON": each_file("{}.json", lambda value: {"accuracy": value}),
    "lm-eval": each_file(f"{{}}/m/results_{TIME}.json", lm_eval),
    "lighteval": each_file(f"{{}}/results/m/results_{TIME}.json", lighteval),
    "a spreadsheet": lambda values: {
        "r.csv": "Model;Accuracy\n" + "".join(f"{n};{x:.0%}\n" for n, x in values.items())
    },
    "W&B's table": lambda values: {
        "r.csv": csv({"Name": name, "State": "finished", "Runtime": 9, "eval/acc": x} for name, x in values.items())
    },
}
CURVES = {
    "verl": each_file("{}.jsonl", lambda x: lines(curve(x, "val-core/gsm8k/acc/mean@1"))),
    "TRL": each_file("{}/checkpoint-40/trainer_state.json", state),
    "OpenRLHF": printed("Global step %d: {'reward': %f}\n"),
    "W&B's chart": lambda values: {
        "r.csv": csv({"Step": n} | {f"{name} - eval/acc": x * n / 40 for name, x in values.items()} for n in (20, 40))
    },
}


def grid(ends, seeds=""):
    names = [variant + end for variant in ("grpo", "dapo") for end in ends.split(",")]
    return [f"{name}_seed{seed}" for name in names for seed in seeds] or names


def read_names(tmp_path, layouts, number, names):
    """The tools take turns, because all read names in the same way."""
    values = {name: (n + 10) / 100 for n, name in enumerate(names)}
    return read_and_describe(write(tmp_path / "files", list(layouts.values())[number % len(layouts)](values)))


# The names, and a word that the question must have.
UNCLEAR_FINALS = [
    (grid("_0shot,_5shot"), "5shot"),
    (grid("-fewshot0,-fewshot8", "012"), "fewshot8"),
    (grid(",_5-shot"), "5-shot"),
    (["grpo_8shot", "dapo_0shot"], "8shot"),
    (grid("_greedy,_temp0.6", "012"), "greedy"),
    (grid("_T0.0,_T1.0"), "T1.0"),
    (grid(",_maj@8", "012"), "maj@8"),
    (grid("_cot,_direct", "012"), "cot"),
    (grid("_maxlen4k,_maxlen32k"), "maxlen4k"),
    (grid("_en,_de", "012"), "de, en"),
    (grid("/easy,/hard", "012"), "easy, hard"),
    (grid("_best,_last", "012"), "best, last"),
    (grid("_epoch1,_epoch2", "012"), "epoch1"),
    (grid("_100,_200", "012"), "100, 200"),
    (grid("_a,_b,_c"), "a, b, c"),
    (grid("_r1,_r2,_r3"), "r1"),
    (grid("1,2,3"), "1, 2, 3"),
    (grid("_42,_1234,_20250101"), "42"),
    (grid("_eval_seed1,_eval_seed2,_eval_seed3"), "eval_seed"),
    (grid("_seed0_fold,_seed1_fold", "789"), "two seeds"),
    (["grpo_gsm8k", "dapo_math500"], "gsm8k"),
    (["grpo_val_a", "dapo_test_a"], "test, val"),
    (["grpo_best", "dapo_last"], "best, last"),
    (["grpo_maxtok1024", "dapo_maxtok8192"], "maxtok1024"),
    ([*grid("", "012"), "dapo_seed1_rerun"], "rerun"),
]
UNCLEAR_CURVES = [
    (grid("_0shot,_5shot", "012"), "5shot"),
    (grid("_gsm8k,_math", "012"), "gsm8k"),
    (grid("-v1,-v2,-v3"), "v1"),
    (grid("_sd42,_sd43"), "sd42"),
    (grid(",_rerun"), "rerun"),
    (grid("_seed42_run1,_seed42_run2"), "run1, run2"),
    (["grpo-3kx9a2bq", "grpo-8w1mm4zt", "dapo-p0d7e2ll", "dapo-5h5c1ayu"], "5h5c1ayu"),
    (["grpo_seed0", "grpo_seed1", "grpo_node2_seed2", "dapo_seed0", "dapo_seed1", "dapo_seed2"], "node2"),
]
# The names, and the number of variants.
CLEAR = [
    (grid("", "012"), 2),
    (grid("_seed20250101,_seed42,_seed1234"), 2),
    (grid("-s20250101,-s7,-s8"), 2),
    (grid("_seed_20251231_20260102_1200,_seed_1_20260103_1200"), 2),
    (grid("_gsm8k_5shot", "012"), 2),
    (grid("_lr1e-5,_lr1e-6", "012"), 4),
    (grid("_beta0.0,_beta0.04", "012"), 4),
    (grid("_kl,_nokl", "012"), 4),
    (grid(",_tis", "012"), 4),
    (grid("_qwen2.5-7b,_qwen2.5-3b", "012"), 4),
    (grid("_qwen1.5B,_qwen7B", "012"), 4),
    (["model_a", "model_b", "model_c"], 3),
    (["sft", "grpo_gsm8k", "smoke_test"], 3),
    (["sft", "dpo", "ppo", "grpo", "dr_grpo", "grpo_clip_higher"], 6),
]


@pytest.mark.parametrize("number", range(len(UNCLEAR_FINALS) + len(UNCLEAR_CURVES)))
def test_an_unclear_part_gives_a_question_that_names_it(tmp_path, number):
    names, word = [*UNCLEAR_FINALS, *UNCLEAR_CURVES][number]
    doubts = read_names(tmp_path, FINALS if number < len(UNCLEAR_FINALS) else CURVES, number, names).doubts
    assert any(word in doubt.question for doubt in doubts), (names, doubts)


@pytest.mark.parametrize("layouts", [FINALS, CURVES], ids=["finals", "curves"])
@pytest.mark.parametrize("number", range(len(CLEAR)))
def test_clear_names_give_their_runs_and_no_question(tmp_path, layouts, number):
    names, num_variants = CLEAR[number]
    read = read_names(tmp_path, layouts, number, names)
    assert (read.doubts, len(read.study.cells)) == ([], len(names))
    assert len({cell.variant for cell in read.study.cells}) == num_variants


def test_settings_of_sampling_in_logs_of_training_are_variants(tmp_path):
    assert read_names(tmp_path, CURVES, 0, grid("_temp0.7,_temp1.0", "012")).doubts == []


def test_a_column_of_variants_may_have_the_names_of_benchmarks(tmp_path):
    rows = [
        {"variant": v, "seed": s, "accuracy": len(v) / 9 + s / 99} for v in ("gsm8k", "math", "greedy") for s in (0, 1)
    ]
    assert read_and_describe(write(tmp_path / "f", {"t.csv": csv(rows)})).doubts == []


def list_questions(folder, files):
    return " ".join(doubt.question for doubt in read_and_describe(write(folder / "files", files)).doubts)


@pytest.mark.parametrize(
    ("first", "second", "words"),
    [("en", "de", "de, en"), ("gsm8k", "gsm8k_platinum", "platinum"), ("en", "en", ""), ("lr1e-5", "lr1e-6", "")],
)
@pytest.mark.parametrize("form", ["{}_seed{}/{}", "{}_seed{}_{}"])
def test_different_words_after_the_names_of_runs(tmp_path, first, second, words, form):
    names = [form.format(name, seed, end) for name, end in (("grpo", first), ("dapo", second)) for seed in "012"]
    questions = list_questions(tmp_path, {f"{name}.json": {"accuracy": n / 9} for n, name in enumerate(names)})
    assert words in questions if words else not questions


@pytest.mark.parametrize(
    ("first", "second", "words"),
    [
        ("GSM8K", "MATH500", "dr_grpo: math500; grpo: gsm8k"),
        ("GSM8K old", "MATH500 new", "gsm8k, math500"),
        ("greedy", "temp0.6", "greedy, temp0.6"),
        ("Monday", "Tuesday", "dr_grpo is better"),
    ],
)
@pytest.mark.parametrize("is_markdown", [False, True])
def test_each_variant_under_another_title(tmp_path, first, second, words, is_markdown):
    def rows(variant):
        return [f"{variant},{seed},0.{len(variant)}{seed * len(variant) % 5}" for seed in range(3)]

    tables = {first: ["variant,seed,acc", *rows("grpo")], second: ["variant,seed,acc", *rows("dr_grpo")]}
    files = {f"{title}.csv": "\n".join(table) for title, table in tables.items()}
    if is_markdown:
        sections = ("\n".join([f"## {title}", "", head, "-,-,-", *rest]) for title, (head, *rest) in tables.items())
        files = {"r.md": "\n\n".join(sections).replace(",", "|")}
    assert words in repr(open_study(write(tmp_path, files)).table("grpo").brief).splitlines()[0]


@pytest.mark.parametrize(
    ("tags", "words"),
    [(["accuracy", "loss"], "accuracy, loss"), (["eval_acc", "train_acc"], "eval, train"), (["eval_acc"], "")],
)
def test_downloads_of_tensorboard_name_their_metric_only_in_the_file(tmp_path, tags, words):
    names = [f"run-{run}-tag-{tag}.csv" for run in grid("", "012") for tag in tags]
    files = {name: csv(curve(0.3 + n / 50, "Value", "Step", **{"Wall time": 9})) for n, name in enumerate(names)}
    questions = list_questions(tmp_path, files)
    assert words in questions if words else not questions


def with_copies(variant, ids, **further):
    """12 questions with 4 copies each. grpo solves 6 of them, and dapo 9."""
    return [
        {"question": f"What is {n % 12} + 1?", "correct": int(n % 12 < (6 if variant == "grpo" else 9))}
        | ({ids: n} if ids else {})
        | {name: cell(n) for name, cell in further.items()}
        for n in range(48)
    ]


def as_samples(rows):
    doc = ({"id": n, "question": row["question"]} for n, row in enumerate(rows))
    return lines({"doc_id": it["id"], "doc": it, "acc": row["correct"]} for it, row in zip(doc, rows, strict=True))


@pytest.mark.parametrize(
    ("name", "write_rows", "ids"),
    [
        ("{}.csv", csv, "doc_id"),
        ("{}.jsonl", lines, "unique_id"),
        ("{}.json", lambda rows: json.dumps(rows).replace('"question"', '"query"'), "idx"),
        (f"{{}}/samples_sums_{TIME}.jsonl", as_samples, None),
    ],
)
def test_copies_of_a_question_are_one_problem(tmp_path, name, write_rows, ids):
    folder = write(tmp_path / "f", {name.format(v): write_rows(with_copies(v, ids)) for v in ("grpo", "dapo")})
    assert read_and_describe(folder).doubts == []
    found = open_study(folder).compare("dapo", "grpo")
    assert (found.effect, found.over_problems.problems) == (pytest.approx(0.25), 12)


def test_rewards_of_minus_one_and_one_are_results_of_problems(tmp_path):
    solved = {"grpo": 6, "dapo": 9}
    files = {f"{v}.jsonl": lines({"id": n, "score": 1 if n < solved[v] else -1} for n in range(12)) for v in solved}
    assert read_and_describe(folder := write(tmp_path / "f", files)).doubts == []
    assert open_study(folder).compare("dapo", "grpo").effect == pytest.approx(0.5)


def test_the_turns_of_an_episode_are_no_responses(tmp_path):
    def rows(turns, solved):
        return lines(
            {"question_id": n, "turn": turn, "correct": int(turn == turns[-1] and n < solved)}
            for n in range(10)
            for turn in turns
        )

    files = {"grpo.jsonl": rows([1], 5), "dapo.jsonl": rows([1, 2, 3], 7)}
    assert "repeats: last" in list_questions(tmp_path, files)
    described = 'files: "{variant}.jsonl"\nproblem: question_id\nmetrics: {accuracy: correct}\nrepeats: last\n'
    folder = write(tmp_path / "files", {"study.yaml": described})
    assert open_study(folder).compare("dapo", "grpo").effect == pytest.approx(0.2)


def test_the_same_question_about_another_passage_is_another_problem(tmp_path):
    files = {f"{v}.csv": csv(with_copies(v, "doc_id", passage="Text {}".format)) for v in ("grpo", "dapo")}
    assert open_study(write(tmp_path, files)).compare("dapo", "grpo").over_problems.problems == 48


def test_copies_with_other_answers_give_a_question(tmp_path):
    files = {f"{v}.csv": csv(with_copies(v, "doc_id", answer=str)) for v in ("grpo", "dapo")}
    (doubt,) = read_and_describe(write(tmp_path / "f", files)).doubts
    assert "the same question" in doubt.question
