"""The forms in which people and tools write tables, names of runs and settings."""

from pathlib import Path

import pytest

from minrl.analysis.imports import LoggedRun, MetricCollector
from minrl.analysis.imports.formats.tensorboard import infer_run_name
from minrl.analysis.imports.formats.wandb_files import merge_resumed_runs
from minrl.analysis.imports.metric_names import map_to_minrl_metric_names
from minrl.analysis.imports.study import ImportedStudy
from tests.analysis.imports.reading import of_runs, read


def study(tmp_path: Path, text: str) -> tuple[ImportedStudy, list[str]]:
    (tmp_path / "runs.csv").write_text(text)
    return read(tmp_path / "runs.csv")


def final(found: ImportedStudy, metric: str) -> dict[tuple[str, int], float]:
    """The last value of each run."""
    return {(cell.variant, cell.seed): float(cell.run.metrics[metric][1][-1]) for cell in found.cells}


SCORES = {("grpo", 0): 0.5, ("grpo", 1): 0.6, ("raft", 0): 0.4, ("raft", 1): 0.45}


@pytest.mark.parametrize(
    ("text", "metric"),
    [
        ("variant,seed,accuracy\ngrpo,0,0.5\ngrpo,1,0.6\nraft,0,0.4\nraft,1,0.45\n", "accuracy"),
        ("Method;Seed;Accuracy\ngrpo;0;0,5\nGRPO;1;0,6\nraft;0;0,4\nraft;1;0,45\n", "Accuracy"),
        ("Our scores\n\nAlgorithm,seed,acc\ngrpo,0.0,50%\ngrpo,1.0,60%\nraft,0.0,40%\nraft,1.0,45%\n", "acc"),
        ("method,seed 0,seed 1\ngrpo,0.5,0.6\nraft,0.4,0.45\n", "value"),
        ("Name,State,Runtime,score\ngrpo-s0,finished,9,0.5\ngrpo-s1,finished,9,0.6\nraft-s0,finished,9,0.4\n"
         "raft-s1,finished,9,0.45\n", "score"),
        ('"Step","grpo-s1 - score","grpo-s1 - score__MIN","grpo-s1 - score__MAX","grpo-s0 - score","raft-s0 - score",'
         '"raft-s1 - score"\n1,0.1,0.1,0.1,0.2,0.3,0.1\n2,0.6,0.6,0.6,0.5,0.4,0.45\n', "score"),
        ("variant,seed,step,key,value\ngrpo,0,1,loss,9\ngrpo,0,1,score,0.5\ngrpo,1,1,score,0.6\nraft,0,1,score,0.4\n"
         "raft,1,1,score,0.45\n", "score"),
    ],
)  # fmt: skip
def test_every_form_of_a_table_has_the_same_scores(tmp_path: Path, text: str, metric: str) -> None:
    found, _ = study(tmp_path, text)
    assert final(found, metric) == SCORES


def test_names_keep_their_signs_and_lose_their_control_characters(tmp_path: Path) -> None:
    found, _ = study(tmp_path, "variant,seed,loss\x1b[2J\n=SUM(A1),0,1\n=SUM(A1),1,2\n<b>x</b>,0,3\n<b>x</b>,1,4\n")
    assert {cell.variant for cell in found.cells} == {"=SUM(A1)", "<b>x</b>"}  # each output escapes them
    assert all(key.isprintable() for cell in found.cells for key in cell.run.metrics)


def test_the_folders_of_a_trainer_are_no_part_of_a_name(tmp_path: Path) -> None:
    assert infer_run_name(tmp_path / "grpo-s0" / "runs" / "Dec22_10-36-30_node", tmp_path) == "grpo-s0"
    assert infer_run_name(tmp_path / "grpo-s0" / "1797959473.128", tmp_path) == "grpo-s0"
    assert infer_run_name(tmp_path, tmp_path) == tmp_path.name


def logged(name: str, values: dict[str, list[float]], first: int = 1, **settings: str) -> LoggedRun:
    log = MetricCollector()
    for key, column in values.items():
        for step, value in enumerate(column, first):
            log.add(key, step, value)
    metrics, repeated = log.build_metrics()
    return LoggedRun(name, name, settings, metrics, first, repeated, {"run_id": name})


def test_a_resumed_run_has_the_newer_values() -> None:
    (run,) = merge_resumed_runs(
        [logged("a-s0", {"loss": [3.0, 4.0]}, first=2), logged("a-s0", {"loss": [1.0, 2.0], "lr": [1.0]})]
    )
    assert [column.tolist() for column in run.metrics["loss"]] == [[1, 2, 3], [1.0, 3.0, 4.0]]
    assert run.repeated == 1


def test_warnings_name_what_makes_a_comparison_wrong() -> None:
    curve = [value / 20 for value in range(12)]
    runs = [
        logged("grpo-s0", {"loss": curve}, lr="1e-6", data_seed="0"),
        logged("grpo-s1", {"loss": curve}, lr="1e-6", data_seed="1"),
        logged("raft-s0", {"loss": [*curve[1:], 1.0]}, lr="1e-6", data_seed="0"),
        logged("raft-s1", {"loss": [2.0, *curve[:9]]}, lr="1e-5", data_seed="1"),
        logged("raft-s2", {"loss": [3.0, *curve[1:]]}, lr="1e-6", data_seed="2"),
    ]
    _, warnings = of_runs(runs)
    assert [warning.partition(":")[0] for warning in warnings] == [
        "raft seed 1 ended at step 10, long before the others. Comparisons count such runs as failed; `--until 10` "
        "compares all runs up to there",
        "data_seed changes with the seed",
        "grpo seeds 0-1 logged identical values",
        "runs of one variant differ in lr (1e-5, 1e-6)",
    ]
    assert of_runs(runs, until=10)[0].cells[3].state == "done"


def test_setting_that_names_the_variant_is_not_reported_as_a_confounder() -> None:
    runs = [
        logged(str(number), {"loss": [float(number)]}, algo=f"<{number % 2}>", seed=str(number // 2))
        for number in range(4)
    ]
    found, warnings = of_runs(runs, variant="algo")
    assert {cell.variant for cell in found.cells} == {"<0>", "<1>"}
    assert warnings == []


def test_a_setting_may_be_an_axis() -> None:
    runs = [
        logged(f"{name}-s{seed}-{lr}", {"loss": [float(seed)]}, lr=lr)
        for name in "ab"
        for seed in (0, 1)
        for lr in "12"
    ]
    found, _ = of_runs(runs, pattern="{variant}-s{seed}-{lr}", axes=("lr",))
    assert found.axes == ("lr",)
    assert list(dict.fromkeys(found.table["point"])) == ["a, lr=1", "a, lr=2", "b, lr=1", "b, lr=2"]


def test_similar_metric_names_with_other_meanings_are_not_translated() -> None:
    verl = ["critic/rewards/mean", "actor/ppo_kl", "actor/entropy", "val-core/a/acc/mean@4", "val-core/b/acc/mean@4"]
    run = logged("a-s0", {name: [0.5] for name in verl})
    assert map_to_minrl_metric_names([run]) == {
        "critic/rewards/mean": "reward/mean",
        "actor/entropy": "rollout/entropy",
        "val-core/a/acc/mean@4": "val/a/average_at_4",
        "val-core/b/acc/mean@4": "val/b/average_at_4",
    }
    per_cent = logged("a-s0", {"accuracy": [67.5], "train/kl": [0.1], "kl": [0.2]})
    assert map_to_minrl_metric_names([per_cent]) == {"train/kl": "rollout/kl_k3"}
