"""Each run of W&B has one counter of steps, and a failed page of history is read again."""

from types import SimpleNamespace

import pytest

from minrl.analysis.imports.formats import wandb_server
from minrl.analysis.imports.formats.protobuf_messages import get_wandb_record_class
from minrl.analysis.imports.formats.wandb_files import collect_wandb_history, read_wandb_file
from minrl.core.errors import ConfigError


def read(rows, step=None, first=0):
    metrics, repeated = collect_wandb_history(
        [{"_step": n, **row} for n, row in enumerate(rows, first)], step, "a"
    ).build_metrics()
    assert not repeated
    return {key: dict(zip(*(each.tolist() for each in series), strict=True)) for key, series in metrics.items()}


def test_timings_of_trl_do_not_count_as_steps() -> None:
    early = [{"profiling/a": n} for n in range(41)]
    later = [{"profiling/a": n, "train/global_step": 10} for n in (1, 3)]
    rows = [*early, {"train/global_step": 10, "r": 0.5}, *later, {"train/global_step": 20, "r": 0.7}]
    assert read(rows) == {"profiling/a": {0: 20, 10: 2}, "r": {10: 0.5, 20: 0.7}}
    assert read(early) == {"profiling/a": {0: 20}}


def test_prime_rl_counts_with_step() -> None:
    rows = [{"step": step, key: 1} for step in (5, 10) for key in "abc"]
    assert read(rows) == {key: {5: 1, 10: 1} for key in "abc"}


def test_a_resumed_verl_evaluates_at_the_step_that_it_passes() -> None:
    assert read([{"val": 0.5}, {"training/global_step": 101, "r": 1}], first=100) == {"val": {100: 0.5}, "r": {101: 1}}


def test_a_late_evaluation_of_openrlhf_keeps_its_step() -> None:
    assert read([{"train/global_step": 7, "r": 1}, {"eval/global_step": 5, "v": 2}]) == {"r": {7: 1}, "v": {5: 2}}


def test_the_user_chooses_the_counter(tmp_path) -> None:
    record = get_wandb_record_class()()
    for key, value in {"global_step": b"2", "tokens": b"640", "r": b"0.5"}.items():
        record.history.item.add(key=key.encode(), value_json=value)
    content = record.SerializeToString()
    file = tmp_path / "run-a.wandb"
    file.write_bytes(b":W&B" + bytes(7) + len(content).to_bytes(2, "little") + b"\1" + content)
    assert (read_wandb_file(file).last_step, read_wandb_file(file, "tokens").last_step) == (2, 640)
    for wrong in ("updates", "r"):
        with pytest.raises(ConfigError, match="global_step"):
            read_wandb_file(file, wrong)


@pytest.mark.parametrize("failures", [2, 3])
def test_a_run_is_read_up_to_three_times(monkeypatch, failures) -> None:
    wandb = pytest.importorskip("wandb")
    from wandb.sdk.lib.service.service_connection import WandbApiFailedError

    attempts = []

    def history():
        attempts.append(1)
        yield {"_step": 0, "r": 1}
        if len(attempts) <= failures:
            raise WandbApiFailedError("no page")
        yield {"_step": 1, "r": 2}

    run = SimpleNamespace(
        name="a-s0", id="1", group="", config={}, created_at="2026-01-01T00:00Z", scan_history=history
    )
    monkeypatch.setattr(wandb, "Api", lambda: SimpleNamespace(runs=lambda _: [run]))
    monkeypatch.setattr(wandb_server, "_RETRY_DELAYS_S", (0, 0))
    if failures == 3:
        with pytest.raises(ConfigError, match="a-s0"):
            wandb_server.read_wandb_project("me/p", None)
    else:
        (found,) = wandb_server.read_wandb_project("me/p", None)
        assert (found.metrics["r"][1].tolist(), found.repeated) == ([1, 2], 0)
