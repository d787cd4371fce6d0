"""A reading that is in doubt gives no test, and one command saves it for editing."""

import contextlib
import itertools
import json
import textwrap

import pytest
import yaml

import minrl
from minrl.analysis.imports.read_files import write_detected_study_file
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from tests.analysis.imports.reading import read_and_describe


def write(root, files):
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return root


def opened(root, **options):
    return minrl.open_study(root, root.parent / "runs", **options)


def seeded(level):
    return "".join(f"{name},{seed},{at + seed**2 / 100 * at}\n" for name, at in level.items() for seed in range(3))


def with_switch(column, values=(False, True), step=""):
    runs = itertools.product(("old", "new"), values, range(4))
    rows = [f"{name},{value},{seed},{0.3 + at**2 / 999},{step}" for at, (name, value, seed) in enumerate(runs)]
    return "\n".join([f"method,{column},seed,accuracy,step", *rows])


def with_second_log(name, steps):
    """Seed 0 of new stops at step 6 of 10."""
    logs = {f"{variant}_seed{seed}": range(1, 11) for variant in ("old", "new") for seed in range(3)}
    logs |= {"new_seed0": range(1, 7), name: steps}
    return {
        f"{run}.csv": "step,accuracy\n" + "".join(f"{step},{0.5 + step * at / 999}\n" for step in logs[run])
        for at, run in enumerate(logs)
    }


TIDY = "variant,seed,accuracy\n" + seeded({"old": 0.5, "new": 0.6})
OTHER_FILES = {"a.csv": TIDY, "b.csv": "model,eval_reward\nx,1\ny,2\n"}
DOUBTFUL = {
    "Which files": OTHER_FILES,
    "seeds": {f"{a}_{n}_final.json": {"accuracy": n / 999} for a in ("de", "en") for n in (5, 31, 250)},
    "--variant columns": {"a.csv": "step,grpo x,grpo y,dapo x,zeta x\n1,1,2,3,4\n2,2,3,4,5\n"},
    "only 1 of 3": {
        f"{a}/trainer_state.json": {"log_history": [{"step": 1, "loss": 1, a: 1}]} for a in ("reward", "x", "y")
    },
    "cloud, lab": {
        f"{'lab' if n < 2 else 'cloud'}/{a}_seed{n}.json": {"accuracy": n / 9 + len(a) / 7}
        for a in ("x", "yy")
        for n in range(4)
    },
    "again": {f"{a}{'_again' if n > 1 else ''}_seed{n}.json": {"accuracy": n / 9} for a in "xy" for n in range(4)},
    "no seed": {f"{name}.json": {"accuracy": len(name) / 20} for name in ("x", "x_seed1", "x_seed22", "y_seed1")},
    "Are they repeats": {f"{a}_2026010{n}.csv": f"acc\n0.{n + len(a)}" for a in ("x", "yy") for n in (1, 2)},
    "--seed row": {"a.csv": "variant,accuracy\nx,0.1\nx,0.2\ny,0.3\ny,0.5\n"},
    "seeds, or steps": {f"{a}_s{n}.json": {"accuracy": n / 99} for a in "xy" for n in (10, 20, 30)},
    "several files": {"qwen.csv": TIDY, "llama.csv": TIDY.replace("0.", "0.0")},
    "val_accuracy": {"a.csv": "variant,accuracy,val_accuracy\nx,0.9,0.3\ny,0.5,0.4\n"},
    "wobble": {"a.csv": "variant,wobble,drift\nx,0.9,0.3\ny,0.5,0.4\n"},
    "language": {"a.csv": "variant,language,accuracy\nx,de,0.9\nx,en,0.3\ny,de,0.5\ny,en,0.4\n"},
    "sample_size": {
        "a.csv": "method,seed,sample_size,accuracy\n"
        + "".join(f"{a},{seed},{2**n},0.{n + seed}\n" for a in "xy" for seed in (0, 1) for n in range(12))
    },
    "starts again": {"a.csv": "step,reward\n" + "".join(f"{step},0.{step + n}\n" for n in (1, 2) for step in range(6))},
    "cannot be read": {"a.csv": TIDY, "gsm8k_accuracy.json": "{'accuracy': 0.3"},
    "use_kl": {"a.csv": with_switch("use_kl")},
    "model_name": {"a.csv": with_switch("model", ("qwen", "llama"))},
    "new-resume": with_second_log("new_seed0_resume", range(6, 11)),
    "new_retry": with_second_log("new_retry_seed0", range(1, 11)),
    "continued": with_second_log("continued_seed0", range(7, 11)),
    "differ in size": {"a.csv": "method,size,accuracy\na,s,0.1\na,l,0.2\nb,m,0.3\n"},
}


@pytest.mark.parametrize("cause", DOUBTFUL)
def test_a_draft_begins_with_its_question(tmp_path, cause):
    root = write(tmp_path / "files", DOUBTFUL[cause])
    text = str(opened(root).table().brief)
    assert text.startswith("Draft: ")
    assert cause in text.splitlines()[0]
    assert "files: " in text
    assert max(len(line) for line in text.splitlines() if line.startswith("  ")) <= 120
    assert "minrl describe" in text
    assert "Draft" not in str(opened(root, accept_draft=True).table().brief)


def test_a_draft_has_a_table_for_each_named_metric(tmp_path):
    both = "variant,seed,accuracy,entropy\n" + seeded({"old": 0.5, "new": 0.6}).replace("\n", ",1\n")
    study = opened(write(tmp_path / "files", {**OTHER_FILES, "a.csv": both}))
    titles = [line for line in study.table("old", metrics=["accuracy", "entropy"]).brief.table if "not tested" in line]
    assert [title.split(",")[0] for title in titles] == ["Held-out accuracy", "Entropy"]


def test_results_cannot_be_based_on_a_draft(tmp_path):
    root = write(tmp_path / "files", OTHER_FILES)
    for study in (opened(root), minrl.import_runs(root, "kept", tmp_path / "runs")):
        found = study.compare("new", "old")
        assert found.effect == pytest.approx(0.1 + 0.1 * 5 / 300)
        assert not found.is_tested
        for call in (
            lambda it=study: it.require("accuracy >= 0", against="old"),
            lambda it=study: it.save_baseline(tmp_path / "main.json", "old"),
            lambda it=study: it.save_figures(tmp_path / "figures", width="column"),
            study.publication,
            study.verdicts,
        ):
            with pytest.raises(ConfigError, match="draft"):
                call()
    assert opened(root, accept_draft=True).require("accuracy >= 0", against="old").exit_code == 0


def test_a_doubt_about_other_variants_does_not_stop_the_gate(tmp_path):
    rows = "".join(f"{line},s\n" for line in TIDY.splitlines()[1:])
    root = write(tmp_path / "files", {"a.csv": f"variant,seed,accuracy,size\n{rows}x,0,0.1,s\nx,0,0.2,l\n"})
    assert str(opened(root).table().brief).startswith("Draft")
    assert opened(root).require("accuracy >= 0", "new", "old").exit_code == 0


CURVE = "step,eval_accuracy\n0,0.1\n10,0.{}\n"
CLEAR = {
    "a table": {"a.csv": TIDY},
    "percentages": {"a.csv": "method,accuracy\nx,41.5\ny,48\n"},
    "folders": {f"{a}/seed{n}/metrics.csv": CURVE.format(n + 2 + len(a)) for a in ("x", "yy") for n in range(3)},
    "benchmarks": {f"{a}_{b}.json": {"accuracy": len(a + b) / 20} for a in ("x", "yy") for b in ("gsm8k", "mbpp")},
    "a printed log that was resumed": {
        f"{a}.log": "".join(f"step {n} | acc={n * len(a) / 100}\n" for n in (1, 2, 3, 4, 5, 6, 7, 8, 7, 8, 9))
        for a in ("x", "yy")
    },
    "logs of training next to evaluations": {
        f"{a}-s{n}/{split}.csv": f"step,accuracy\n0,0.1\n10,0.{n + len(a + split)}\n"
        for a in ("x", "yy")
        for n in range(3)
        for split in ("train", "val")
    },
    "seeds in settings": {
        name: content
        for n, run in enumerate("abcd")
        for name, content in {
            f"{run}-sea/config.json": {"algorithm": "xy"[n // 2], "seed": n % 2},
            f"{run}-sea/metrics.csv": CURVE.format(n * n),
        }.items()
    },
    "cells that are no numbers": {"a.csv": TIDY + "new,3,OOM\n"},
    "seeds in a column of names": {"a.csv": "model,accuracy\nx_seed0,0.1\nx_seed1,0.2\ny_seed0,0.4\ny_seed1,0.6\n"},
    "a final checkpoint": {
        f"{a}/{name}.json": {"acc": n * len(a) / 9} for a in ("x", "yy") for n, name in enumerate(("step_5", "final"))
    },
    "an untrained model": {"base.json": {"acc": 0.1}} | {f"x-s{n}/step_5.json": {"acc": n / 4} for n in (1, 2, 3)},
    "TRL": {
        f"{a}/checkpoint-2/trainer_state.json": {"log_history": [{"step": n, "reward": n * len(a)} for n in (1, 2)]}
        for a in ("x", "yy")
    },
}


@pytest.mark.parametrize("name", CLEAR)
def test_a_saved_description_gives_the_same_differences(tmp_path, name):
    root = write(tmp_path / "files", CLEAR[name])
    before = opened(root)
    assert "Draft" not in str(before.table().brief)
    file, _ = write_detected_study_file([str(root)], ReadOptions())
    assert file.name == "study.yaml"
    after = opened(root)
    assert any("study.yaml" in line for line in after.reading)
    assert after.table().frame["effect"][0] == pytest.approx(before.table().frame["effect"][0])
    with pytest.raises(ConfigError, match="--force"):
        write_detected_study_file([str(root)], ReadOptions())


IRREGULAR = {
    "repeats next to seeds": {
        f"{name}.csv": CURVE.format(at + 2) for at, name in enumerate(("x_run1", "x_run2", "y_seed0", "y_seed1"))
    },
    "a metric with a control character": {"a.csv": TIDY.replace("accuracy", "loss\x1b")},
    "files with stars and braces": {f"{name}.csv": CURVE.format(len(name)) for name in ("a*", "{b}", "ab c")},
    "models of some methods": {"a.csv": "method,model,seed,accuracy\nx,a,0,0.1\nx,b,0,0.2\ny,a,0,0.3\n"},
}


@pytest.mark.parametrize("name", [*DOUBTFUL, *IRREGULAR])
def test_a_saved_draft_has_the_same_runs_and_no_question(tmp_path, name):
    root = write(tmp_path / "files", (DOUBTFUL | IRREGULAR)[name])
    read_and_describe(root)
    write_detected_study_file([str(root)], ReadOptions())
    assert "Draft" not in str(opened(root).table().brief)


def test_a_description_that_does_not_load_replaces_no_file(tmp_path):
    root = write(tmp_path / "files", {"a.csv": TIDY + "new,0,0.9\n", "mine.yaml": "kept"})
    with pytest.raises(ConfigError, match="2 rows"):
        write_detected_study_file([str(root / "a.csv")], ReadOptions(), root / "mine.yaml", force=True)
    assert (len(list(root.iterdir())), (root / "mine.yaml").read_text()) == (2, "kept")


@pytest.mark.parametrize(
    "switch", [("token_loss", (0, 1), 100), ("length_penalty", (0, 0.1, 0.5)), ("scale_rewards", (False, True))]
)
def test_a_switch_that_is_named_like_a_metric_loses_no_run(tmp_path, switch):
    root = write(tmp_path / "files", {"a.csv": with_switch(*switch)})
    draft, answered = opened(root, newest=True), opened(root, axis=[switch[0]])
    assert f"values of {switch[0]}" in draft.table().brief.answer
    assert answered.compare("new", "old").is_tested
    assert len(draft.runs) == len(answered.runs) == 8 * len(switch[1])


def test_a_second_log_can_be_joined_and_another_variant_is_no_second_log(tmp_path):
    resumed = write(tmp_path / "resumed", DOUBTFUL["new-resume"])
    (resumed / "study.yaml").write_text('files: "{variant}_seed{seed}*.csv"\nrepeats: last\nmetrics: [accuracy]\n')
    assert opened(resumed).compare("new", "old").n == 3
    other = write(tmp_path / "other", with_second_log("third_seed0", range(1, 11)))
    assert "Draft" not in str(opened(other).table().brief)


@pytest.mark.parametrize(
    "content",
    [
        {"_fingerprint": "x1acc2", "_split": None, "_output_all_columns": False},
        {"hash": "e41f07acc2d9a35e", "shards": 1, "rows": 3},
    ],
)
def test_a_hash_is_no_metric(tmp_path, content):
    with contextlib.suppress(ConfigError):
        study = opened(write(tmp_path / "files", {"a/state.json": content, "b/state.json": content}))
        assert set(study.metrics["key"]) <= content.keys()


def test_import_choices_are_stored_with_the_study(tmp_path):
    root = write(tmp_path / "files", CLEAR["seeds in settings"])
    minrl.import_runs(root, "kept", tmp_path / "runs")
    kept = minrl.open_study("kept", tmp_path / "runs")
    for study in (opened(root), kept):
        (choice,) = study.require("accuracy >= 0", against="x").record["choices"]
        assert choice["arguments"] == ["--pattern", "{variant}"]
    assert choice["choice"] in kept.reading[0]


def test_detection_never_overrides_the_variant(tmp_path):
    with pytest.raises(ConfigError, match="size"):
        opened(write(tmp_path / "files", DOUBTFUL["differ in size"]), variant="method")


def test_a_variant_may_be_named_like_a_summary(tmp_path):
    named = write(tmp_path / "a", {"a.csv": "variant,seed,accuracy\n" + seeded({"mean": 0.2, "sum": 0.3, "x": 0.5})})
    assert {*opened(named).runs["variant"]} == {"mean", "sum", "x"}


def test_a_variant_with_seeds_is_not_called_untrained(tmp_path):
    study = opened(write(tmp_path / "a", {"a.csv": "variant,seed,accuracy\n" + seeded({"a": 0.6, "base": 0.5})}))
    assert "untrained" not in study.publication().methods()
    assert "than base" in study.table().brief.answer


def test_a_repeated_evaluation_does_not_cut_the_run(tmp_path):
    curve = "step,eval_accuracy\n" + "".join(f"{step},0.{step}\n" for step in (1, 2, 3, 4, 5, 6, 3))
    assert opened(write(tmp_path / "files", {"x.csv": curve, "y.csv": curve})).metrics["step"].max() == 6


def test_views(tmp_path):
    curves = {0: (0.1, 0.5, 0.3), 1: (0.2, 0.3, 0.6), 2: (0.3, 0.3, 0.6)}
    rows = [f"x,{seed},{10 * at},{value}" for seed, own in curves.items() for at, value in enumerate(own)]
    rows += ["z,0,0,0.1", "z,0,10,0.1"]  # a shorter variant changes nothing
    study = opened(write(tmp_path / "a", {"a.csv": "\n".join(["variant,seed,step,accuracy", *rows])}))
    gain, best = (study.view(name).frame.iloc[0] for name in ("gain", "best"))
    assert [gain["start"], gain["gain"], gain["high"]] == pytest.approx([0.2, 0.3, 0.3 + 4.30265 * 0.1 / 3**0.5])
    assert [best["best"], best["step"], best["end"]] == pytest.approx([1.7 / 3, 20, 0.5])
    assert "same data" in str(study.view("best"))
    with pytest.raises(ConfigError, match="condition"):
        study.view("conditions")
    table = opened(write(tmp_path / "b", CLEAR["benchmarks"])).view("conditions").frame.set_index("point")
    assert table.loc["yy"].to_dict() == pytest.approx({"gsm8k": 0.35, "mbpp": 0.3, "mean": 0.325})


def test_naming_a_metric_answers_a_question_about_the_headline(tmp_path):
    both = "variant,seed,accuracy,val_accuracy\n" + "".join(
        f"{name},{seed},{0.9 - at},{at + seed**2 / 100 * at}\n"
        for name, at in (("old", 0.5), ("new", 0.6))
        for seed in range(3)
    )
    study = opened(write(tmp_path / "files", {"a.csv": both}))
    assert not study.table("old").frame["significant"].any()
    assert study.require("val_accuracy >= 0", "new", "old").passed
    assert "better" in study.table("old", metrics="val_accuracy").brief.answer
    with pytest.raises(ConfigError, match="val_accuracy"):
        study.require("accuracy >= 0", "new", "old")


ONLY_OLD = "files: a.csv\nexclude: {variant: new}\nmetrics: {accuracy: accuracy}\n"


@pytest.mark.parametrize(
    "files",
    [
        {"study.yaml": textwrap.indent(ONLY_OLD, "    ")},
        {"Study.YML": ONLY_OLD},
        {"study.yaml": json.dumps(yaml.safe_load(ONLY_OLD), indent=4)},
    ],
)
def test_a_study_file_is_applied(tmp_path, files):
    assert {*opened(write(tmp_path / "files", {"a.csv": TIDY, **files})).runs["variant"]} == {"old"}


@pytest.mark.parametrize(
    "files",
    [
        {"study.yaml": ONLY_OLD.replace("files", "file")},
        {"study.yaml": ""},
        {"study.yaml": "[unclosed"},
        {"study.yaml": ONLY_OLD, "study.yml": ONLY_OLD},
        {"part/study.yaml": ONLY_OLD},
    ],
)
def test_a_study_file_that_is_not_applied_is_rejected(tmp_path, files):
    with pytest.raises(ConfigError, match=r"study\.yaml"):
        opened(write(tmp_path / "files", {"a.csv": TIDY, **files}))


def test_none_can_be_a_variant(tmp_path):
    root = write(tmp_path / "files", {"a.csv": TIDY.replace("old", "none")})
    assert {*opened(root).runs["variant"]} == {"none", "new"}


def test_a_study_file_gives_the_format_of_an_unknown_suffix(tmp_path):
    rows = "variant,seed,accuracy\nx,0,0.1\nyy,0,0.3\n"
    study = "files: scores.dat\nvariant: '{variant}'\nseed: '{seed}'\nmetrics: {accuracy: '{accuracy}'}\n"
    with pytest.raises(ValueError, match="unknown format"):
        opened(write(tmp_path / "plain", {"scores.dat": rows, "study.yaml": study}))
    stated = write(tmp_path / "stated", {"scores.dat": rows, "study.yaml": f"{study}format: table\n"})
    assert opened(stated).compare("yy", "x").effect == pytest.approx(0.2)


def test_indented_json_needs_its_suffix(tmp_path):
    files = {f"{name}.json": json.dumps({"accuracy": len(name) / 10}, indent=2) for name in ("x", "yy")}
    assert opened(write(tmp_path / "files", files)).compare("yy", "x").effect == pytest.approx(0.1)
    with pytest.raises(ValueError, match=r"must end in \.json"):
        opened(write(tmp_path / "lines", {f"{name}l": text for name, text in files.items()}))


def test_a_column_that_groups_the_seeds_is_named(tmp_path):
    header, *rows = TIDY.splitlines()
    lines = [f"{header},stage", *(f"{row},{'pilot' if ',0,' in row else 'main'}" for row in rows)]
    assert any("stage" in line for line in opened(write(tmp_path / "files", {"a.csv": "\n".join(lines)})).warnings)


def test_a_saved_description_has_all_metrics(tmp_path):
    rows = [f"{method},{seed},0.5{seed},0.3,0.1" for method in ("grpo", "dapo") for seed in range(3)]
    (tmp_path / "scores.csv").write_text("\n".join(["method,seed,accuracy,entropy,kl", *rows]))
    file, _ = write_detected_study_file([str(tmp_path)], ReadOptions())
    assert yaml.safe_load(file.read_text()) == {"files": "scores.csv", "variant": "method", "metrics": "auto"}
    assert opened(file).metrics["key"].nunique() == 3


def write_log(folder, header, rows):
    """Two variants with three seeds. Each run has these rows, where ``{}`` is a digit that differs between runs."""
    lines = [f"{'ab'[run // 3]},{run % 3},{row.format(run)}" for run in range(6) for row in rows]
    return write(folder / "files", {"a.csv": "\n".join([f"variant,seed,step,{header}", *lines])})


@pytest.mark.parametrize("header", ["train_loss,val_loss", "loss,test_loss", "accuracy,val_accuracy", "acc,eval/acc"])
def test_a_draft_shows_the_held_out_metric(tmp_path, header):
    study = opened(write_log(tmp_path, header, ["1,0.9,0.2{}", "2,0.9,0.2{}"]))
    brief = study.table("a").brief
    assert brief.answer.startswith("Draft")
    assert "+0.03" in brief.table[-1] or "+3.0" in brief.table[-1]


@pytest.mark.parametrize(("tokens", "is_read"), [('"6,000"', False), ("1.200.000", False), ("6000", True)])
def test_thousands_separators_cost_only_their_column(minrl, tmp_path, tokens, is_read):
    write_log(tmp_path, "accuracy,tokens", ["1,0.1{},900", "2,0.2{}," + tokens])
    done = minrl("compare", "files")
    assert (done.returncode, "thousands" not in done.stdout) == (0, is_read), done.stdout + done.stderr
    done = minrl("compare", "files", "--metric", "tokens")
    assert (done.returncode, "thousands" in done.stderr) == ((0, False) if is_read else (2, True)), done.stderr


@pytest.mark.parametrize("steps", [("500", "1.000"), ("1.000", "1.500"), ("500", "1 000"), ("500", '"1,000"')])
def test_steps_with_thousands_separators_are_named(tmp_path, steps):
    with pytest.raises(ConfigError, match="thousands"):
        opened(write_log(tmp_path, "accuracy", [step + ",0.2{}" for step in steps]))


def test_steps_with_three_decimals_are_read(tmp_path):
    study = opened(write_log(tmp_path, "accuracy", ["1.000,0.1", "2.000,0.2{}"]))
    assert study.compare("b", "a").effect == pytest.approx(0.03)
