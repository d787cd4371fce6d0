"""`minrl compare` with `--table`, `--methods` and `--summary`."""

import json
import re

import numpy as np
import pytest
import typer
from scipy import stats

from minrl.api.opening import open_study
from minrl.core.errors import ConfigError
from tests.analysis.publication.reading import Page

OLD = [0.60, 0.62, 0.59, 0.63, 0.61]
NEW = [0.66, 0.67, 0.66, 0.68, 0.68]
GATE = ("compare", "scores.csv", "--against", "old", "--require", "accuracy >= -0.02")


def write(folder, **variants) -> None:
    rows = [f"{name},{seed},{value}" for name, values in variants.items() for seed, value in enumerate(values)]
    (folder / "scores.csv").write_text("\n".join(["variant,seed,accuracy", *rows]))


def test_the_files_match_the_python_api_and_do_not_change_the_output(minrl, tmp_path) -> None:
    write(tmp_path, old=OLD, new=NEW, same=OLD[::-1])
    options = ("compare", "scores.csv", "--against", "old", "--csv", "all.csv", "--details")
    done = minrl(*options, "--table", "paper/main.tex", "--methods", "methods.md", "--summary", "summary.md")
    assert (done.returncode, done.stdout) == (0, minrl(*options).stdout + "paper/main.tex\nmethods.md\nsummary.md\n")
    publication = open_study(tmp_path / "scores.csv").publication("old", details=True)
    assert (tmp_path / "paper/main.tex").read_text() == publication.table("tex", "main")
    assert (tmp_path / "methods.md").read_text() == publication.methods("md")
    assert (tmp_path / "summary.md").read_text() == publication.summary()
    low, high = stats.ttest_rel(NEW, OLD).confidence_interval()
    rows = Page(publication.summary()).rows
    assert rows[1:3] == [["old", "61.0%"], ["new", f"+6.0 ± {100 * (high - low) / 2:.1f} *"]]
    printed = " ".join(minrl(*options[:4]).stdout.split())
    assert all(cell.removesuffix(" *") in printed for row in rows[1:] for cell in row)


def test_the_files_are_written_despite_a_broken_pipe(minrl, tmp_path, monkeypatch) -> None:
    def closed(*_: object) -> None:
        raise typer.Exit(1)

    write(tmp_path, old=OLD, new=NEW)
    monkeypatch.setattr("minrl.api.compare_output._print_brief", closed)
    assert minrl("compare", "scores.csv", "--table", "table.md").returncode == 1
    assert "new" in Page((tmp_path / "table.md").read_text()).cells


def test_json_stays_the_only_output(minrl, tmp_path) -> None:
    write(tmp_path, old=OLD, new=NEW)
    for options in (GATE, GATE[:2]):
        assert json.loads(minrl(*options, "--json", "--summary", "summary.md").stdout)["exit_code"] == 0
        assert "new" in (tmp_path / "summary.md").read_text()
        (tmp_path / "summary.md").unlink()


@pytest.mark.parametrize(
    ("new", "code", "title", "result"),
    [
        (NEW, 0, "passed", "shown"),
        ([0.50, 0.51, 0.50, 0.52, 0.49], 3, "failed", "the opposite is shown"),
        ([0.65, 0.55, 0.60, 0.66, 0.54], 4, "undecided", "undecided"),
        ([0.3], 3, "failed", "alarm"),
        ([0.9], 4, "undecided", "undecided"),
    ],
)
def test_a_gate_has_a_summary_and_keeps_its_exit_code(minrl, tmp_path, new, code, title, result) -> None:
    write(tmp_path, old=OLD, new=new)
    done = minrl(*GATE, "--expect-runs", str(len(new)), "--summary", "step_summary_1")
    page = Page(text := (tmp_path / "step_summary_1").read_text())
    assert done.returncode == code
    assert page.text.startswith(f"Gate {title}")
    assert page.rows[1][:3] == ["accuracy >= -0.02", result, f"{np.mean(new) - np.mean(OLD):+.4f} share correct"]
    if len(new) == 1:
        assert f"below {-0.02 - stats.t.ppf(0.95, 4) * np.std(OLD, ddof=1) * np.sqrt(1 / 5 + 1):+.4f}" in page.text
    else:
        assert all(number in done.stdout for number in re.findall(r"\d\.\d{3,}", page.text))
        assert page.rows[1][3] == "{:+.4f} to {:+.4f}".format(*stats.ttest_rel(new, OLD).confidence_interval())
    study = open_study(tmp_path / "scores.csv")
    publication = study.publication("old", require=GATE[-1], expect_runs=len(new))
    assert (publication.gate.exit_code, publication.summary()) == (code, text)
    with pytest.raises(ConfigError, match="gate"):
        publication.table()


def test_a_gate_with_a_missing_run_shows_no_gain_of_the_others(minrl, tmp_path) -> None:
    write(tmp_path, old=OLD, new=NEW[:4])
    assert minrl(*GATE, "--expect-runs", "5", "--summary", "summary.md").returncode == 3
    page = Page((tmp_path / "summary.md").read_text())
    assert page.text.startswith("Gate failed")
    assert "4 runs instead of 5" in page.text
    assert "+0." not in page.text


@pytest.mark.parametrize(("name", "is_kept"), [("step_summary_1", True), ("SUMMARY.md", True), ("comment.md", False)])
def test_a_summary_is_appended_to_the_file_of_a_ci_step(minrl, tmp_path, environment, name, is_kept) -> None:
    write(tmp_path, old=OLD, new=NEW)
    environment["GITHUB_STEP_SUMMARY"] = str(tmp_path / "SUMMARY.md")
    (tmp_path / name).write_text("| earlier |\n|---|\n| text |")
    assert minrl(*GATE, "--summary", str(tmp_path / name)).returncode == 0
    page = Page((tmp_path / name).read_text())
    assert ("earlier" in page.text, page.tags.count("h3"), page.tags.count("table")) == (is_kept, 1, 1 + is_kept)


@pytest.mark.parametrize(
    ("flags", "cause"),
    [
        (("--table", "table.pdf"), "table.pdf"),
        (("--table", "a.md", "--methods", "methods"), "methods"),
        (("--table", "a.md", "--methods", "./a.md"), "--table"),
        (("--summary", "scores.csv"), "scores.csv"),
        (("notes.md", "--table", "notes.md"), "source"),
        (("--summary", ""), "empty"),
        (("--table", "a.md", "--summary", "scores.csv/a.md"), "scores.csv"),
        (("--table", "a.md", "--against", "old", "--require", "accuracy >= 0"), "--require"),
        (("--summary", "a.md", "--of", "old", "--save-baseline", "main.json"), "--save-baseline"),
        (("--summary", "a.md", "--against", "nobody"), "nobody"),
    ],
)
def test_wrong_input_writes_nothing(minrl, tmp_path, flags, cause) -> None:
    write(tmp_path, old=OLD, new=NEW)
    (tmp_path / "notes.md").write_text("| variant | accuracy |\n|---|---|\n| other | 0.5 |\n")
    before = {path: path.read_bytes() for path in tmp_path.iterdir() if path.is_file()}
    done = minrl("compare", "scores.csv", *flags)
    assert (done.returncode, cause in done.stderr) == (2, True), done.stderr
    assert {path: path.read_bytes() for path in tmp_path.iterdir() if path.is_file()} == before


@pytest.mark.parametrize("metric", ["acc,none", "exact_match,strict-match"])
def test_the_harness_gives_each_benchmark_once_with_an_interval_over_problems(minrl, tmp_path, metric) -> None:
    rng, (name, _, answer_filter) = np.random.default_rng(0), metric.partition(",")
    solved = {variant: {task: rng.integers(0, 2, 40) for task in ("arc", "gsm8k")} for variant in ("old", "new")}
    for variant, tasks in solved.items():
        (folder := tmp_path / "evals" / variant).mkdir(parents=True)
        results = {task: {metric: right.mean(), "f1,none": right.mean() / 2} for task, right in tasks.items()}
        (folder / "results_2026-01-01T10-00-00.json").write_text(
            json.dumps({"results": results, "n-shot": {"gsm8k": 5}})
        )
        for task, right in tasks.items():
            rows = ({"doc_id": n, "doc": {}, "filter": answer_filter, name: int(it)} for n, it in enumerate(right))
            (folder / f"samples_{task}_2026-01-01T10-00-00.jsonl").write_text("\n".join(map(json.dumps, rows)))
    done = minrl("compare", "evals", "--against", "old", "--json", "--table", "table.md", "--methods", "methods.txt")
    endpoints = [each["endpoint"] for each in json.loads(done.stdout)["comparisons"]]
    assert endpoints == ["mean of 2 benchmarks", "arc", "gsm8k", "arc/f1", "gsm8k/f1"]
    page, new, old = Page((tmp_path / "table.md").read_text()), solved["new"]["gsm8k"], solved["old"]["gsm8k"]
    low, high = stats.ttest_rel(new, old).confidence_interval()
    cell = page.cells["new"]["gsm8k"]
    assert cell == f"{100 * new.mean():.1f}\n{100 * (new - old).mean():+.1f} ± {50 * (high - low):.1f}^a"
    assert "over problems" in page.footnote(cell)
    assert re.search(rf"gsm8k \({name}[^)]*, 5-shot\)", (tmp_path / "methods.txt").read_text())
