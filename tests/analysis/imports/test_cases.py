"""Logs that are easy to misread give the right result, or a draft that names the doubt. Their values are made up."""

import json
import math
import random
import re
import shutil
import textwrap
from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.imports.detection import sources
from minrl.analysis.imports.study_file import table
from tests.analysis.imports.reading import read_and_describe
from tests.analysis.imports.test_layouts import csv, curve, lines, write

CASES = Path(__file__).parent / "data" / "cases"

# For each folder of CASES: the arguments of `minrl compare`, what its output must have, and what it must not have.
EXPECTED = {
    "accuracy-logged-after-a-filter": (
        "logs --against plain",
        r"after [^.]*(filter|drop|remov)|leaves? out [^.]*groups",
        None,
    ),
    "bare-seeds-in-names": ("eval", r"^Draft: are [\d, ]+ in the names .* seeds", None),
    "duplicated-problems": ("scores.csv --against old", "over 3 problems", "over 6 problems"),
    "evaluation-called-training": (
        "checkpoint_eval_rollout_aligned.csv",
        "accuracy",
        "train/accuracy|training accuracy",
    ),
    "metric-column-averaged": ("levels.csv --against grpo", "^Draft: .*metric", None),
    "problems-paired-across-tasks": ("evals --against tuned_a", "^Draft: .*different tasks", None),
    "repeated-evaluation-cuts-the-run": ("logs --against a", "last step 100", "last step 50"),
    "seed-that-looks-like-a-date": ("logs --against grpo", " 2 variants, seeds .*20250101", "Draft"),
    "shots-as-variants": ("evals", "^Draft: are 0shot, 2shot, 5shot .* 3 variants", r"\+0\.21|\+21\."),
    "strict-match-as-accuracy": ("logs --against grpo", "strict-match ranks the variants differently", r"base +\+"),
    "time-inside-a-metric-name": ("scores.csv --against a", r"-(0\.10|10\.0)", "headline: train/reward"),
    "trained-base-model-as-untrained": ("heldout.json", "Read 4 runs", "untrained model|counts as exact"),
    "training-reward-over-test-result": ("results", r"-0\.09|-0\.045|^Draft: .*--metric", "In (late )?reward"),
    "variant-named-none": ("scores.csv --against group", "9 runs", "Draft"),
    "variant-option-overruled": (
        "grid.csv --variant flip_rate --axis group_size",
        "^Draft: .* Their rows differ in run_name",
        None,
    ),
    "variants-named-mean-and-sum": ("scores.csv --variant variant --against token", "12 runs", "Draft"),
    "verl-acc-with-partial-credit": ("logs --against a", "partial|not a share", None),
    "verl-reward-includes-kl": ("logs --against no_kl", "headline: critic/score", "is worse"),
    "wandb-chart-over-time": ("wandb_export.csv --against grpo --metric accuracy", r"\+(0\.055|5\.5)", "__MAX"),
}


@pytest.mark.parametrize("case", EXPECTED)
def test_stored_logs(minrl, tmp_path, case):
    arguments, required, forbidden = EXPECTED[case]
    shutil.copytree(CASES / case, tmp_path, dirs_exist_ok=True)
    done = minrl("compare", *arguments.split(), "--details")
    printed = " ".join((done.stdout + done.stderr).split())
    assert re.search(required, printed), printed
    assert not (forbidden and re.search(forbidden, printed)), printed


def test_a_pattern_states_that_shots_are_conditions():
    study = open_study(CASES / "shots-as-variants" / "evals", pattern="{variant}_{condition}")
    assert "Draft" not in str(study.table("base").brief)
    assert [study.compare(name, "base").effect for name in ("fresh", "stale")] == pytest.approx(
        [0.004, -0.006], abs=1e-3
    )


def test_a_count_of_problems_is_no_result_in_a_paper(minrl, tmp_path):
    folder = str(CASES / "counts-as-endpoints" / "evals")
    assert minrl("compare", folder, "--against", "grpo", "--table", "t.md", "--methods", "m.md").returncode == 0
    assert not re.search(r"\| n \||metric n[ .,]", (tmp_path / "t.md").read_text() + (tmp_path / "m.md").read_text())


def test_a_further_metric_does_not_replace_the_result_in_figures(minrl, tmp_path):
    runs = [(name, seed, level + seed**2 / 99) for name, level in (("grpo", 0.4), ("new", 0.6)) for seed in range(3)]
    write(tmp_path, {"c.csv": csv(row for v, s, x in runs for row in curve(x, variant=v, seed=s, wobble=7 + x))})
    assert minrl("figures", "c.csv", "--metric", "wobble", "--no-png", "--out", "figures").returncode == 0
    assert "accuracy" in (tmp_path / "figures" / "result.csv").read_text()


WITHOUT_LEAKS = 'files: s.csv\nexclude: {problem: "leaked*"}\nmetrics: {accuracy: correct}\n'


@pytest.mark.parametrize(
    "text",
    [WITHOUT_LEAKS.replace("files", "file"), textwrap.indent(WITHOUT_LEAKS, "    "), WITHOUT_LEAKS + "#" * 2**20],
    ids=["mistyped", "indented", "large"],
)
def test_the_gate_does_not_pass_on_excluded_problems(minrl, tmp_path, text):
    solved = {("old", "clean"): 10, ("old", "leaked"): 8, ("new", "clean"): 7, ("new", "leaked"): 18}
    rows = [
        {"variant": variant, "seed": seed, "problem": f"{kind}{n}", "correct": int(n < count + seed % 2)}
        for (variant, kind), count in solved.items()
        for seed in range(4)
        for n in range(20)
    ]
    write(tmp_path / "f", {"s.csv": csv(rows), "study.yaml": text})
    done = minrl("compare", "f", "--of", "new", "--against", "old", "--require", "accuracy >= -0.02")
    assert done.returncode in (2, 3, 4)


def test_a_long_list_of_excluded_problems_needs_no_patterns(tmp_path, monkeypatch):
    rows = [{"variant": v, "problem": f"p{n}", "correct": int(n < 100)} for v in "ab" for n in range(400)]
    text = f"files: s.csv\nmetrics: {{accuracy: correct}}\nexclude: {{problem: {[f'p{n}' for n in range(200, 400)]}}}"
    monkeypatch.setattr(table, "compile_template", None)  # each would be compared with each problem
    assert set(open_study(write(tmp_path, {"s.csv": csv(rows), "study.yaml": text})).metrics["value"]) == {0.5}


@pytest.mark.parametrize("content", ["note {}", '{{"id": {}, "size": 3}}', "id,size\n{},3\n"])
def test_a_mass_of_other_files_is_not_parsed(tmp_path, monkeypatch, content):
    suffix = {"n": "txt", "{": "json", "i": "csv"}[content[0]]
    files = {f"{v}-seed{s}/metrics.jsonl": lines(curve(len(v) / 9 + s / 9)) for v in ("a", "bb") for s in range(3)}
    write(tmp_path, files | {f"cache/f{n}.{suffix}": content.format(n) for n in range(310)})
    parsed, parse = [], sources.parse_sheet
    monkeypatch.setattr(sources, "parse_sheet", lambda sheet, *rest: parsed.append(sheet) or parse(sheet, *rest))
    study = open_study(tmp_path)
    assert (len(study.runs), len(parsed)) == (6, 6)
    assert "many small files" in "".join(study.reading)


def test_too_many_variants_are_read_and_not_compared(minrl, tmp_path):
    names = [a + b + c for a in "fghijklmnop" for b in "fghijklmno" for c in "fghijklmno"]
    write(tmp_path, {"s.csv": csv({"variant": name, "accuracy": n / 2000} for n, name in enumerate(names))})
    done = minrl("compare", "s.csv")
    assert (done.returncode, "--of" in done.stderr) == (2, True), done.stderr


def verl_log(level, last_step, rng):
    values = ((step, rng.gauss(level - 0.2 * math.exp(-step / 20), 0.008)) for step in range(10, last_step + 1, 10))
    return lines({"step": step, "data": {"val-core/sums/acc/mean@1": value}} for step, value in values)


def test_one_longer_run_does_not_make_the_others_failures(minrl, tmp_path):
    rng = random.Random(3)
    files = {f"old_seed{seed}.jsonl": verl_log(0.6, 100, rng) for seed in range(5)}
    files |= {f"new_seed{seed}.jsonl": verl_log(0.66, 100 if seed else 200, rng) for seed in range(5)}
    write(tmp_path / "logs", files)
    (found,) = json.loads(minrl("compare", "logs", "--against", "old", "--json").stdout)["comparisons"]
    assert (found["n_of"], found["is_better"]) == (5, True)


def test_seeds_in_two_folders_give_a_draft(tmp_path):
    rng = random.Random(3)
    names = [f"{'lab' if s < 3 else 'rented'}/{v}_seed{s}.jsonl" for v in ("grpo", "clipped") for s in range(6)]
    (doubt,) = read_and_describe(write(tmp_path / "logs", {name: verl_log(0.6, 60, rng) for name in names})).doubts
    assert "lab, rented" in doubt.question
