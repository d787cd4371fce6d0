"""Pooled sweeps: every trial once, bases as replicates, and a refusal where a mean would have no sense."""

import logging
from collections.abc import Mapping
from typing import Any

import pandas as pd
import pytest

from minrl.analysis.figures.caption import build_caption
from minrl.analysis.measures.curves import compute_mean_curves
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.publication.tables.late import tabulate_late_means
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_grid_cell
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.replicates import list_base_seeds
from minrl.analysis.runs.settings import list_differing_settings, select_studied_settings
from minrl.core import keys
from minrl.core.errors import ConfigError

NOON = pd.Timestamp("2026-01-01T12:00", tz="UTC")


def sweep(
    name: str, trials: list[dict[str, Any]], axes: tuple[str, ...] = (), history: Mapping[int, float] | None = None
) -> Runs:
    """A sweep of trials given as variant, seed and whatever else; accuracy is the seed plus ten times the base."""
    rows, metrics = [], []
    for number, overrides in enumerate(trials):
        row = {
            "scale": "tiny",
            "state": "done",
            "model.base_seed": 0,
            "git_commit": "abc",
            "git_dirty": False,
        } | overrides
        row |= {"sweep": name, "run_id": f"{name}/{number}"}
        row |= {"point": format_grid_cell(row["variant"], {axis: row[axis] for axis in axes})}
        row["trial_id"] = row.get("trial_id", f"{row['variant']}-{row['seed']}-{row['model.base_seed']}")
        rows.append(row)
        for step, value in (history or {1: row["seed"] + 10.0 * row["model.base_seed"]}).items():
            shown = {key: row[key] for key in ("run_id", "variant", "point", "seed", *axes)}
            metrics.append(shown | {"step": step, "key": keys.REWARD_ACCURACY, "value": value, "timestamp": NOON})
    table = pd.DataFrame(rows)
    text = ["run_id", "trial_id", "sweep", "variant", "point", "scale", "state"]
    points = tuple(dict.fromkeys(table["point"]))
    return Runs(name, table.astype(dict.fromkeys(text, "string")), pd.DataFrame(metrics), axes, points)


def trials(variant: str, seeds: range, **rest: Any) -> list[dict[str, Any]]:
    return [{"variant": variant, "seed": seed} | rest for seed in seeds]


def test_a_trial_that_two_sweeps_share_counts_once() -> None:
    first = sweep("a", trials("grpo", range(2)) + trials("raftpp", range(2)))
    second = sweep("b", trials("grpo", range(3)))
    both = pool_sweeps([first, second])
    assert both.sweep == "a + b"
    assert both.runs[["variant", "seed", "sweep"]].values.tolist() == [
        ["grpo", 0, "a"],
        ["grpo", 1, "a"],
        ["grpo", 2, "b"],
        ["raftpp", 0, "a"],
        ["raftpp", 1, "a"],
    ]
    assert len(both.metrics) == 5
    assert both.points == ("grpo", "raftpp")


def test_finished_run_of_a_shared_trial_is_kept() -> None:
    first = sweep("a", trials("grpo", range(1), state="running"))
    second = sweep("b", trials("grpo", range(1)))
    assert pool_sweeps([first, second]).runs["sweep"].tolist() == ["b"]
    assert pool_sweeps([first, first]).runs["run_id"].tolist() == ["a/0"]
    assert len(pool_sweeps([first, first]).metrics) == 1


def test_base_models_are_pooled_into_one_curve_with_a_caption() -> None:
    both = pool_sweeps(
        [sweep("a", trials("grpo", range(2))), sweep("b", trials("grpo", range(2), **{"model.base_seed": 1}))]
    )
    assert list_base_seeds(both) == [0, 1]
    drawn = compute_mean_curves(both, keys.REWARD_ACCURACY)
    assert drawn[["point", "mean", "low", "high", "seeds"]].values.tolist() == [["grpo", 5.5, 0, 11, 4]]
    assert (
        "Sweeps a and b (scale tiny). Mean over 4 runs, base models 0-1 and seeds 0-1, band: lowest"
        in build_caption(both)
    )


def test_where_each_seed_has_its_own_base_the_caption_says_that() -> None:
    per_seed = sweep("a", [{"variant": "grpo", "seed": seed, "model.base_seed": seed} for seed in range(3)])
    assert "Mean over seeds 0-2, each with its own base model, band: lowest to highest seed" in build_caption(per_seed)
    assert list(tabulate_late_means(per_seed, keys.REWARD_ACCURACY)) == ["seed 0", "seed 1", "seed 2", "mean", "IQM"]


def test_a_base_seed_axis_of_one_sweep_becomes_replicates_too() -> None:
    rows = trials("grpo", range(2)) + trials("grpo", range(2), **{"model.base_seed": 1})
    one = pool_sweeps([sweep("a", rows, axes=("model.base_seed",))])
    assert (one.sweep, one.axes, one.points) == ("a", (), ("grpo",))
    assert set(one.metrics["point"]) == set(one.runs["point"]) == {"grpo"}
    assert "model.base_seed" not in one.metrics
    assert one.runs["model.base_seed"].tolist() == [0, 0, 1, 1]


def test_variant_that_lacks_a_base_model_is_reported() -> None:
    first = sweep("a", trials("grpo", range(1)) + trials("raftpp", range(1)))
    second = sweep("b", trials("grpo", range(1), **{"model.base_seed": 1}))
    assert "not every variant has runs on every base" in build_caption(pool_sweeps([first, second]))


def test_an_axis_that_one_sweep_lacks_is_read_from_its_configuration() -> None:
    sizes = sweep(
        "sizes", [{"variant": "grpo", "seed": 0, "rollout.n": n, "trial_id": f"n{n}"} for n in (8, 16)], ("rollout.n",)
    )
    plain = sweep("plain", trials("grpo", range(1), **{"rollout.n": 4.0}))
    both = pool_sweeps([sizes, plain])
    assert both.axes == ("rollout.n",)
    assert both.points[:2] == ("grpo, n=4", "grpo, n=8")
    assert set(both.metrics["point"]) == set(both.points)
    older = sweep("older", trials("grpo", range(1)))  # from before the key: the schema's default, 4
    assert pool_sweeps([sizes, older]).points[:2] == ("grpo, n=4", "grpo, n=8")


def test_unrecorded_axis_is_rejected() -> None:
    varied = sweep("own", trials("grpo", range(1), **{"task.params.size": 8}), ("task.params.size",))
    with pytest.raises(ConfigError, match=r"sweep 'plain' does not record its task\.params\.size"):
        pool_sweeps([varied, sweep("plain", trials("grpo", range(1)))])


def test_an_axis_keeps_the_spelling_of_the_sweep_that_has_it() -> None:
    sizes = sweep(
        "sizes", [{"variant": "grpo", "seed": 0, "rollout.n": n, "trial_id": f"n{n}"} for n in (4, 8)], ("rollout.n",)
    )
    plain = sweep("plain", trials("grpo", range(1, 2), **{"rollout.n": 4.0}))
    assert pool_sweeps([sizes, plain]).points == ("grpo, n=4", "grpo, n=8")


def test_different_scales_are_rejected() -> None:
    small = sweep("b", trials("grpo", range(1), scale="small"))
    with pytest.raises(ConfigError, match=r"different scales cannot be pooled \(a is tiny, b is small\)"):
        pool_sweeps([sweep("a", trials("grpo", range(1))), small])


def test_a_custom_trainer_is_pooled_with_any_scale() -> None:
    small = sweep("a", trials("grpo", range(1), scale="small"))
    custom = sweep("b", trials("trl", range(1), **{"program.command": "python train.py"}))
    assert pool_sweeps([small, custom]).points == ("grpo", "trl")


def built_in_and_custom(**options):
    """Two runs of 8 steps. minrl's default is 100."""
    history = {step: step / 10 for step in range(1, 9)}
    command = {"program.command": "python train.py", "finish_reason": "done"}
    settings = {"trainer.steps": 8, "optim.lr": 1e-5, "rollout.n": 8}
    return [
        sweep("a", trials("grpo", range(1), **settings), history=history, **options),
        sweep("b", trials("trl", range(1), **command), history=history),
    ]


def test_a_custom_trainer_does_not_get_the_default_settings() -> None:
    both = pool_sweeps(built_in_and_custom())
    assert RunHistories(both).horizon.tolist() == [8, 8], "or its late steps would be 76 to 100"
    assert both.runs["optim.lr"].isna().tolist() == [False, True]
    assert [each.key for each in list_differing_settings(select_studied_settings(both), "grpo", "trl")] == [
        "program.command"
    ]


def test_the_assumed_value_of_an_axis_is_reported(caplog) -> None:
    with caplog.at_level(logging.WARNING):
        pool_sweeps(built_in_and_custom(axes=("rollout.n",)))
    assert "sweep b does not record its rollout.n: 4 is assumed" in caplog.text


def test_different_trials_of_one_cell_are_rejected_with_their_difference() -> None:
    first = sweep("a", trials("grpo", range(1), **{"optim.lr": 1e-4}))
    second = sweep("b", trials("grpo", range(1), trial_id="other", **{"optim.lr": 2e-4}))
    with pytest.raises(
        ConfigError, match=r"sweeps a and b have different trials of 'grpo', seed 0: they differ in optim.lr"
    ):
        pool_sweeps([first, second])


def test_a_setting_that_is_unset_in_one_sweep_stays_a_number() -> None:
    first = sweep("a", trials("raft", range(1), **{"algorithm.clip_ratio_low": pd.NA}))
    first.runs["algorithm.clip_ratio_low"] = first.runs["algorithm.clip_ratio_low"].astype("string")
    both = pool_sweeps([first, sweep("b", trials("grpo", range(1), **{"algorithm.clip_ratio_low": 0.2}))])
    assert both.runs["algorithm.clip_ratio_low"].dtype == "float64"
    assert both.runs["algorithm.clip_ratio_low"].tolist()[0] == 0.2


def test_one_sweep_alone_is_left_as_it_is() -> None:
    alone = sweep("a", trials("grpo", range(1)))
    assert pool_sweeps([alone]) is alone


def test_runs_made_before_a_key_was_in_the_schema_have_its_default() -> None:
    older = sweep("a", trials("grpo", range(2)))
    newer = sweep("b", trials("ppo", range(2), **{"algorithm.objective": "dpo", "algorithm.unheard_of": 1}))
    table = pool_sweeps([older, newer]).runs.set_index("variant")
    assert table.loc["grpo", "algorithm.objective"].tolist() == ["surrogate"] * 2
    assert table.loc["ppo", "algorithm.objective"].tolist() == ["dpo"] * 2
    assert table.loc["grpo", "algorithm.unheard_of"].isna().all()


QWEN, LLAMA = {"model": "Qwen2.5-0.5B", "task": "math (math500)"}, {"model": "Llama-1B", "task": "math (math500)"}


def test_sweeps_of_two_models_are_not_pooled_silently(caplog: pytest.LogCaptureFixture) -> None:
    first, second = sweep("a", trials("grpo", range(2), **QWEN)), sweep("b", trials("raft", range(2), **LLAMA))
    with pytest.raises(ConfigError) as caught:
        pool_sweeps([first, second])
    assert str(caught.value) == (
        "sweeps of different models are not pooled (a is of Qwen2.5-0.5B; b is of Llama-1B): give sweeps of one model, "
        "or accept the difference with --accept-differences"
    )
    with caplog.at_level(logging.WARNING):
        assert len(pool_sweeps([first, second], accept=True).runs) == 4
    assert "sweeps of different models are pooled (a is of Qwen2.5-0.5B; b is of Llama-1B)" in caplog.text


def test_sweeps_of_two_tasks_are_not_pooled_either() -> None:
    other = sweep("b", trials("raft", range(2), **{**QWEN, "task": "parity:Parity"}))
    with pytest.raises(ConfigError, match=r"different tasks .* \(a is of math \(math500\); b is of parity:Parity\)"):
        pool_sweeps([sweep("a", trials("grpo", range(2), **QWEN)), other])


def test_grid_cell_never_mixes_models_but_a_studied_model_may_differ() -> None:
    both = sweep("a", trials("small", range(2), **QWEN) + trials("large", range(2), **LLAMA))
    assert len(pool_sweeps([both, sweep("b", trials("small", range(3), **QWEN))]).runs) == 5
    with pytest.raises(ConfigError, match="different models"):
        pool_sweeps([both, sweep("b", trials("small", range(2, 4), **LLAMA))])
    axis = "model.architecture"
    families = sweep("f", trials("grpo", range(2), **LLAMA, **{axis: "llama"}), axes=(axis,))
    assert (
        len(
            pool_sweeps([families, sweep("b", trials("grpo", range(2), **QWEN, **{axis: "qwen2"}, trial_id=None))]).runs
        )
        == 4
    )


def test_runs_with_unknown_model_and_task_are_pooled() -> None:
    assert (
        len(pool_sweeps([sweep("a", trials("grpo", range(2))), sweep("b", trials("raft", range(2), **QWEN))]).runs) == 4
    )
