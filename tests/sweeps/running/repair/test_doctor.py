"""`minrl doctor` names whatever is wrong in a runs folder; what it says would help does."""

import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.records.cached_folders import BASE_RESPONSES_DIR
from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger

Minrl = Callable[..., tuple[int, str]]


@pytest.mark.long
@pytest.mark.usefixtures("trained_here")
def test_corrupted_files_are_named_and_the_suggested_command_repairs_them(
    tmp_path: Path, write_spec: Callable[..., Path], minrl: Minrl
) -> None:
    spec = str(write_spec(seeds=[0, 1]))
    code, printed = minrl("sweep", spec, "--offline")
    assert code == 0, printed
    assert minrl("doctor") == (0, "nothing is wrong\n")

    sweep = tmp_path / "runs" / "small"
    first, second, third, fourth = (row.path for row in read_ledger(sweep))
    before = {trial: TrialRecord(trial).metric_lines() for trial in (first, second, third, fourth)}
    bases = tmp_path / "runs" / ".bases"
    (base,) = (folder.parent for folder in bases.glob("*/report.json"))
    answers = sorted((bases / BASE_RESPONSES_DIR).glob("*/*.parquet"))
    assert len(answers) == 2, "one a seed"
    weights = first / "policy" / "model.safetensors"
    whole = weights.read_bytes()
    harmed = [
        weights,
        second / "status.json",
        third / "metrics.jsonl",
        fourth / "environment.json",
        sweep / "plan.json",
        base / "config.json",
        answers[0],
    ]
    for file in harmed:
        content = file.read_bytes()
        file.write_bytes(content[: len(content) // 2])
    unfinished = second / f".status.json.{socket.gethostname()}.999999999.tmp"
    unfinished.touch()

    code, printed = minrl("status", "small")
    assert code == 0, printed
    assert "4 done" in printed
    code, printed = minrl("doctor")
    assert code == 1
    assert all(str(file.relative_to(tmp_path)) in printed for file in [*harmed, unfinished]), printed
    assert f"{len(harmed) + 1} problems" in printed
    code, printed = minrl("doctor", "--fix")
    assert code == 0, printed
    assert minrl("doctor") == (0, "nothing is wrong\n")
    assert not unfinished.exists()

    code, printed = minrl("sweep", spec, "--offline")
    assert code == 0, printed
    assert "4 done before, 0 to run" in printed
    assert [row.state for row in read_ledger(sweep)] == [TrialState.done] * 4
    assert {trial: TrialRecord(trial).metric_lines() for trial in before} == before
    assert weights.read_bytes() == whole[: len(whole) // 2]
    assert list(bases.glob(f"abandoned/*/{base.name}/model.safetensors"))
    code, printed = minrl("evaluate", str(first))
    assert code == 1, printed
    assert "has changed since the trial wrote it" in printed
