"""What numbers in names and further columns mean, what is reported, and that every advice works."""

import gzip
import re
import shlex
from pathlib import Path

import pandas as pd
import pytest

from minrl import ConfigError, open_study
from minrl.analysis.imports.detection import sources
from minrl.core.limits import LimitError
from tests.analysis.imports.reading import read
from tests.analysis.imports.test_layouts import FIRST, LAYOUTS, RUNS, STEPS, csv, curve, lines, problems, state, write
from tests.conftest import Minrl
from tests.core.tables.test_workbook import write as workbook


def logs(*names: str):
    return {f"{name}.jsonl": lines(curve(0.1 + n / 20)) for n, name in enumerate(names)}


def both(*ends: object) -> list[str]:
    return [f"{variant}{end}" for variant in ("grpo", "dapo") for end in ends]


@pytest.mark.parametrize(
    "names",
    [
        both("_lr1e-4", "_lr1e-5", "_lr1e-6"),
        both("-noise0.1", "-noise0.2", "-noise0.3"),
        both("_k_1", "_k_2", "_k_3"),
        both("_4", "_8", "_16"),
        both("_stale_0", "_stale_2", "_stale_8"),
        both("_100", "_500", "_2000"),
        ["grpo_0.567", "dapo_0.612"],
        ["grpo_1", "grpo_2", "dapo_3", "dapo_4"],
        ["exp_1", "exp_2", "exp_3"],
        ["qwen2.5", "qwen2.6", "llama3.5", "llama3.6"],
    ],
)
def test_a_number_that_may_be_a_setting_is_no_seed(tmp_path: Path, names: list[str]) -> None:
    study, _ = read(write(tmp_path, logs(*names)))
    assert sorted(cell.variant for cell in study.cells) == sorted(names)


@pytest.mark.parametrize(
    ("form", "variant"),
    [
        ("grpo-s{}", "grpo"),
        ("grpo_seed={}", "grpo"),
        ("seed{}/dr_grpo", "dr_grpo"),
        ("grpo_seed{}_lr1e-6", "grpo-lr1e-6"),
        ("raft++-s{}-20261222_103630", "raft++"),
        ("train_ppo_s{}", "train_ppo"),
        ("train-s{}", "train"),
        ("ppo (seed {})", "ppo"),
    ],
)
def test_a_name_holds_variant_and_seed(tmp_path: Path, form: str, variant: str) -> None:
    study, _ = read(write(tmp_path, logs(form.format(2), form.format(12), "other-s2")))
    assert {(cell.variant, cell.seed) for cell in study.cells} == {(variant, 2), (variant, 12), ("other", 2)}


@pytest.mark.parametrize("column", ["lr", "group_size", "prompt_style", "anything"])
@pytest.mark.parametrize("ending", ["csv", "jsonl"])
@pytest.mark.parametrize("order", [["variant", "seed", "step"], ["variant", "seed", "setting"]])
def test_a_column_that_tells_rows_apart_is_kept(tmp_path: Path, column: str, ending: str, order: list[str]) -> None:
    rows = [
        {"variant": v, "seed": s, "setting": setting, **row}
        for v, s, x in RUNS
        for setting in (2, 6)
        for row in curve(x if setting == 2 else 1 - x)
    ]
    rows.sort(key=lambda row: [row[key] for key in order])
    renamed = [{column if key == "setting" else key: value for key, value in row.items()} for row in rows]
    study = open_study(write(tmp_path, {f"t.{ending}": (csv if ending == "csv" else lines)(renamed)}) / f"t.{ending}")
    effects = [study.compare("dapo", "grpo", at={column: setting}).effect for setting in (2, 6)]
    assert effects == pytest.approx([0.15, -0.15])


@pytest.mark.parametrize("by", ["method", "dataset"])
def test_every_sheet_of_a_workbook_is_read(tmp_path: Path, by: str) -> None:
    rows = [
        {"method": v, "dataset": name, "acc": x + d * x}
        for v, x in FIRST
        for name, d in (("GSM8K", 0.2), ("MATH", -0.2))
    ]
    parts = {name: part.drop(columns=by) for name, part in pd.DataFrame(rows).groupby(by)}
    workbook(tmp_path / "r.xlsx", **{name: [[*part], *part.to_numpy().tolist()] for name, part in parts.items()})
    assert open_study(tmp_path / "r.xlsx").table("grpo").frame["effect"].tolist() == pytest.approx([0.2, 0.24, 0.16])


def test_dates_that_tell_variants_apart_need_a_pattern(tmp_path: Path) -> None:
    write(tmp_path, logs(*(f"run_2025{date}-s{seed}" for date in ("0101", "0301") for seed in (0, 1))))
    with pytest.raises(ConfigError, match="2 runs are run, seed 0"):
        read(tmp_path)
    study, _ = read(tmp_path, pattern="{variant}-s{seed}")
    assert {cell.variant for cell in study.cells} == {"run_20250101", "run_20250301"}


@pytest.mark.parametrize("change", [0, 0.1])
def test_a_summary_that_contradicts_the_curves_gives_a_draft(tmp_path: Path, change: float) -> None:
    files = {f"{v}/summary.json": {"accuracy": x + change} for v, x in FIRST}
    study = open_study(write(tmp_path, files | {f"{v}/log.csv": csv(curve(x)) for v, x in FIRST}))
    assert str(study.table("grpo").brief).startswith("Draft") == bool(change)
    assert study.metrics["value"].max() == pytest.approx(0.7)


def test_a_count_next_to_the_problems_keeps_their_results(tmp_path: Path) -> None:
    files = {f"{v}.json": {"accuracy": x, "correct": round(20 * x), "items": problems(x)} for v, x in FIRST}
    assert open_study(write(tmp_path, files)).compare("dapo", "grpo").over_problems.problems == 20


def test_an_empty_cell_in_markdown_repeats_the_one_above(tmp_path: Path) -> None:
    text = "|Size|Method|Acc|\n|-|-|-|\n|small|grpo|0.1|\n||dapo|0.2|\n|large|grpo|0.5|\n||dapo|0.8|\n"
    study = open_study(write(tmp_path, {"r.md": text}))
    assert study.compare("dapo", "grpo", at={"Size": "large"}).effect == pytest.approx(0.3)


def test_a_part_of_a_file_can_be_named_without_a_folder(minrl: Minrl, tmp_path: Path) -> None:
    write(tmp_path, {"r.md": "|run|acc|\n|-|-|\n|a|0.1|\n|b|0.2|\n\n|run|reward|\n|-|-|\n|x|1|\n|y|2|\n|z|3|\n"})
    assert "3 variants" in minrl("compare", "r.md#2").stdout


def test_a_rare_second_row_of_a_run_is_kept(tmp_path: Path) -> None:
    study, _ = read(write(tmp_path, {"t.csv": csv({"run": name, "acc": n / 9} for n, name in enumerate("abcdefa"))}))
    assert [cell.run.metrics["acc"][1][0] for cell in study.cells if cell.variant[0] == "a"] == [0, 6 / 9]


def test_compressed_console_output_is_read(tmp_path: Path) -> None:
    for variant, value in FIRST:
        text = "".join(f"step:{at} - critic/score/mean:{value} - val-core/a/acc/mean@1:{value}\n" for at in STEPS)
        (tmp_path / f"{variant}.log.gz").write_bytes(gzip.compress(text.encode()))
    assert open_study(tmp_path).compare("dapo", "grpo").effect == pytest.approx(0.2)


@pytest.mark.parametrize(
    ("content", "variant", "names"),
    [
        (csv({"step": at, "e1": 0.5, "e2": 0.7} for at in STEPS), "columns", ("e2", "e1")),
        (csv(curve(0.5) + curve(0.7)), "attempt", ("run2", "run1")),
    ],
)
def test_a_single_file_may_have_several_runs(
    tmp_path: Path, content: str, variant: str, names: tuple[str, str]
) -> None:
    table = open_study(write(tmp_path, {"t.csv": content}), variant=variant).table(names[1]).frame
    assert (table["of"][0], table["effect"][0]) == (names[0], pytest.approx(0.2))


def test_a_setting_that_only_some_variants_vary_makes_more_variants(tmp_path: Path) -> None:
    study, _ = read(write(tmp_path, {"t.csv": "method,beta,acc\ngrpo,0,0.5\ngrpo,0.1,0.6\ndapo,0,0.7\n"}))
    assert {cell.variant for cell in study.cells} == {"grpo beta=0", "grpo beta=0.1", "dapo"}


@pytest.mark.parametrize("name", ["base", "Base_Model", "untrained", "zero-shot"])
def test_the_untrained_model_is_a_reference_for_every_seed_and_step(tmp_path: Path, name: str) -> None:
    files = {f"{v}-s{s}/step_{row['step']}.json": {"acc": row["accuracy"]} for v, s, x in RUNS for row in curve(x)}
    study = open_study(write(tmp_path, files | {f"{name}.json": {"acc": 0.3}}))
    found = study.compare("grpo", name)
    assert (found.effect, found.n, found.notes) == (pytest.approx(0.2), 3, ())


def test_the_untrained_model_has_every_benchmark_whenever_it_was_evaluated(tmp_path: Path) -> None:
    rows = [("base", 0, "a", 0.1), ("base", 0, "b", 0.2), ("x", 15, "a", 0.3), ("y", 900, "b", 0.6)]
    files = {"t.csv": csv(dict(zip(("model", "step", "task", "score"), row, strict=True)) for row in rows)}
    assert open_study(write(tmp_path, files)).compare("y", "base", "b/score").effect == pytest.approx(0.4)


def test_a_trained_run_without_a_seed_is_not_copied_for_an_interval(tmp_path: Path) -> None:
    rows = [*({"variant": v, "seed": s, "acc": x} for v, s, x in RUNS), {"variant": "rloo", "acc": 0.9}]
    found = open_study(write(tmp_path, {"t.csv": csv(rows)})).compare("rloo", "grpo")
    assert (found.n, found.is_tested) == (1, False)


def of_lengths(folder: Path, lengths: dict[str, int]):
    """Runs whose accuracy is step / 200. The first step has the seed, so that no run is a copy of another."""
    files = {
        f"{name}.csv": csv({"step": n, "acc": n / 200 if n > 1 else int(name[-1]) / 200} for n in range(1, last + 1))
        for name, last in lengths.items()
    }
    return open_study(write(folder, files))


def test_runs_are_compared_at_the_last_step_that_all_have(tmp_path: Path) -> None:
    study = of_lengths(tmp_path, {"a-s0": 100, "a-s1": 100, "b-s0": 60, "b-s1": 58, "c-s0": 80, "c-s1": 80})
    table = study.table("a").frame
    assert (table["effect"].tolist(), table["n"].tolist()) == ([0, 0], [2, 2])
    assert {row.of: re.findall(r"step (\d+)", row.notes) for row in table.itertuples()} == {"b": ["58"], "c": ["80"]}
    assert study.curves("val/all/average_at_1")["x"].max() == 100


def test_a_short_variant_shortens_only_its_own_comparison(tmp_path: Path) -> None:
    notes = of_lengths(tmp_path, {"a-s0": 100, "b-s0": 100, "c-s0": 10}).table("a").frame.set_index("of")["notes"]
    assert (notes["b"], "up to step 10" in notes["c"]) == ("", True)


def test_run_that_ended_early_does_not_shorten_the_comparison(tmp_path: Path) -> None:
    table = of_lengths(tmp_path, {"a-s0": 100, "b-s0": 100, "a-s1": 100, "b-s1": 20}).table("a").frame
    assert ("ended early" in " ".join(table["runs"]), "compared up to" in " ".join(table["notes"])) == (True, False)


def test_shorter_runs_do_not_pass_a_requirement(minrl: Minrl, tmp_path: Path) -> None:
    of_lengths(tmp_path / "logs", {f"{v}-s{s}": last for v, last in (("old", 100), ("new", 95)) for s in range(5)})
    assert minrl("compare", "logs", "--of", "new", "--against", "old", "--require", "accuracy >= -0.5").returncode == 3


def test_different_problems_and_units_are_reported(tmp_path: Path) -> None:
    files = {"grpo.jsonl": lines(problems(0.5)), "dapo.jsonl": lines(problems(0.5)[:15])}
    assert any("different problems" in line for line in read(write(tmp_path / "a", files))[1])
    files = {"grpo.json": {"acc": 0.5}, "dapo.json": {"acc": 70.0}}
    assert any("percent" in line for line in read(write(tmp_path / "b", files))[1])


def test_every_file_is_used_or_named(tmp_path: Path) -> None:
    files = LAYOUTS["other files next to the logs"][0] | {
        "broken.json": "{",
        ".old.json": "{}",
        "empty.csv": "",
        "config.yaml": "a: 1",
    }
    told = "\n".join(open_study(write(tmp_path, files)).reading)
    named = (
        "dataset_stats.json",
        "examples.json",
        "notes.md",
        "*.png",
        "broken.json",
        "config.yaml",
        "*/metrics.jsonl",
    )
    assert [name for name in (*named, "empty.csv", ".old.json") if name not in told] == []


def test_a_link_to_a_folder_is_named(tmp_path: Path) -> None:
    results = write(tmp_path / "results", logs("grpo", "dapo"))
    (results / "rloo").symlink_to(write(tmp_path / "elsewhere", logs("metrics")))
    assert "rloo" in "\n".join(open_study(results).reading)


def test_results_that_minrl_wrote_into_the_folder_are_not_read(minrl: Minrl, tmp_path: Path) -> None:
    write(tmp_path, LAYOUTS["a table in each folder"][0])
    before = minrl("compare", ".", "--against", "grpo").stdout
    assert minrl("compare", ".", "--of", "dapo", "--against", "grpo").returncode == 0
    assert minrl("compare", ".", "--against", "grpo").stdout == before


def test_another_folder_with_a_page_of_minrl_is_named(minrl: Minrl, tmp_path: Path) -> None:
    write(tmp_path, LAYOUTS["a table in each folder"][0] | {"mine/differences.html": ""})
    assert "own results): mine" in minrl("compare", ".", "--against", "grpo").stdout


def test_a_study_with_too_many_values_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sources, "MAX_VALUES", 7)
    with pytest.raises(LimitError):
        read(write(tmp_path, logs("a", "b")))


# For each situation, the files, and what the first line says after each advice is followed.
ADVISED = {
    "variants from settings": (LAYOUTS["invented names, with settings"][0], ["6 variants"]),
    "rows of one seed": (
        {"t.csv": "variant,seed,acc\na,0,0.1\na,0,0.2\nb,0,0.3\nb,0,0.4"},
        ["final results", "last step 2"],
    ),
    "two attempts with a seed": (logs("a-s0", "a_seed0", "b-s0"), ["2 runs"]),
    "a short run": (logs("a-s0", "a-s1", "b-s0") | {"b-s1.jsonl": lines(curve(0.5)[:2])}, ["last step 20"]),
    "steps in other units": (
        {f"{v}.csv": csv({"step": n * unit, "acc": n / 9} for n in range(1, 7)) for v, unit in (("a", 1), ("b", 64))},
        ["last step 6"],
    ),
    "a second tool": (
        {f"{v}/trainer_state.json": state(x) for v, x in FIRST}
        | {f"{v}.log": "step 1 acc=0\nstep 2 acc=1" for v in "xyz"},
        ["3 variants"],
    ),
}


@pytest.mark.parametrize("name", ADVISED)
def test_every_suggested_command_works(minrl: Minrl, tmp_path: Path, name: str) -> None:
    files, expected = ADVISED[name]
    write(tmp_path / "my results", files)
    first = minrl("compare", "my results")
    advice = [shlex.split(each) for each in re.findall(r"`([^`]+)`", first.stdout + first.stderr)]
    commands = [each[1:] if each[0].endswith("minrl") else ["compare", "my results", *each] for each in advice]
    followed = [minrl(*each, "--details") for each in commands if each[0] != "describe"]
    assert all(minrl(*each).returncode == 0 for each in commands if each[0] == "describe")
    assert [done.returncode for done in followed] == [0] * len(expected), first.stdout + first.stderr
    assert [
        text for text, done in zip(expected, followed, strict=True) if text not in done.stdout.splitlines()[0]
    ] == []
