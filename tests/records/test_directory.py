import errno
import json
import math
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import pytest
import yaml

from minrl.config.compose import compose
from minrl.core.errors import DamagedError
from minrl.core.files import atomic_path, read_json, write_atomically
from minrl.records.directory import (
    LifecycleState,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
    parse_config_yaml,
)

IDENTITY = TrialIdentity("demo", "grpo", 3, "0123456789abcdef", {"rollout.n": 8})


@pytest.fixture
def record(tmp_path: Path) -> TrialRecord:
    return TrialRecord(tmp_path / "trial")


def _created(record: TrialRecord) -> TrialRecord:
    record.create(compose(["algorithm=grpo", "seed=3"]), IDENTITY, {"python": "3.11"})
    return record


def test_invalid_config_is_reported_without_a_checksum(record: TrialRecord) -> None:
    environment = _created(record).environment()
    record.write_environment({name: value for name, value in environment.items() if name != "config_crc32"})
    for text in ("a text", "- a list", "3", "seed: [1]", "no_such_key: 1"):
        (record.path / "config.yaml").write_text(text)
        with pytest.raises(DamagedError, match=r"config\.yaml is damaged"):
            TrialRecord(record.path).config()


def test_trial_metadata_round_trips(record: TrialRecord) -> None:
    assert not record.exists
    _created(record)
    assert record.exists
    assert record.config() == compose(["algorithm=grpo", "seed=3"])
    assert record.identity() == IDENTITY
    assert record.identity().run_name == "grpo-n=8-seed3"
    assert record.environment().items() >= {"python": "3.11"}.items()
    record.write_environment({**record.environment(), "model_commits": ["abc"]})
    assert record.environment().items() >= {"python": "3.11", "model_commits": ["abc"]}.items()


def test_status_is_none_before_the_first_and_then_the_newest(record: TrialRecord) -> None:
    _created(record)
    assert record.status() is None
    status = TrialStatus(LifecycleState.running, 4, 10, 1.0, 2.0, 77, "host", metrics={"reward/accuracy": 0.5})
    record.write_status(status)
    assert record.status() == status


def test_lines_keep_order_timestamp_and_every_bit_of_a_value(record: TrialRecord) -> None:
    _created(record)
    written = [record.append_metrics(step, {"reward/mean": 0.1 + step / 3}) for step in range(5)]
    assert record.metric_lines() == written
    assert record.first_metrics() == written[0]
    assert all(abs(line.timestamp_ms / 1000 - time.time()) < 60 for line in written)


def test_values_that_are_not_finite_survive(record: TrialRecord) -> None:
    _created(record)
    record.append_metrics(0, {"a/nan": math.nan, "a/inf": math.inf})
    (line,) = record.metric_lines()
    assert math.isnan(line.metrics["a/nan"])
    assert line.metrics["a/inf"] == math.inf


@pytest.mark.parametrize("cut", [1, 2, 15, 60])
def test_a_line_torn_anywhere_is_dropped_and_cut_off_by_repair(record: TrialRecord, cut: int) -> None:
    _created(record)
    first = record.append_metrics(0, {"reward/mean": 0.25})
    record.append_metrics(1, {"reward/mean": 0.5})
    file = record.path / "metrics.jsonl"
    whole = file.read_bytes()
    file.write_bytes(whole[:-cut])
    expected = [first] if cut > 1 else record.metric_lines()  # without its line feed alone, a line is whole
    assert record.repair_metrics() == expected
    third = record.append_metrics(2, {"reward/mean": 0.75})
    assert record.metric_lines() == [*expected, third]


def test_a_changed_byte_fails_the_checksum(record: TrialRecord) -> None:
    _created(record)
    record.append_metrics(0, {"reward/mean": 0.25})
    kept = record.append_metrics(1, {"reward/mean": 0.5})
    file = record.path / "metrics.jsonl"
    file.write_bytes(file.read_bytes().replace(b"0.25", b"0.35"))
    assert record.metric_lines() == [kept]


def test_every_line_is_json_that_any_reader_understands(record: TrialRecord) -> None:
    _created(record)
    line = record.append_metrics(7, {"reward/mean": 0.25})
    content = json.loads((record.path / "metrics.jsonl").read_text())
    assert content["line"] == {"step": 7, "timestamp_ms": line.timestamp_ms, "metrics": {"reward/mean": 0.25}}


def test_a_failed_write_leaves_the_old_file_and_no_other(tmp_path: Path) -> None:
    write_atomically(tmp_path / "status.json", "old")

    def fail_half_way() -> None:
        with atomic_path(tmp_path / "status.json") as temporary:
            temporary.write_text("half")
            raise RuntimeError

    with pytest.raises(RuntimeError):
        fail_half_way()
    assert [path.name for path in tmp_path.iterdir()] == ["status.json"]
    assert (tmp_path / "status.json").read_text() == "old"


def test_a_record_is_read_while_another_host_replaces_its_files(
    record: TrialRecord, monkeypatch: pytest.MonkeyPatch
) -> None:
    """NFS raises ESTALE for a file that was replaced between `open` and `read`."""
    _created(record)
    status = TrialStatus(LifecycleState.running, 4, 10, 1.0, 2.0, 77, "host")
    record.write_status(status)
    line = record.append_metrics(1, {"reward/mean": 0.5})
    read, opened = Path.read_bytes, Counter[Path]()

    def of_nfs(path: Path) -> bytes:
        opened[path] += 1
        if opened[path] % 3:
            raise OSError(errno.ESTALE, "Stale file handle", str(path))
        return read(path)

    monkeypatch.setattr(Path, "read_bytes", of_nfs)
    assert (record.status(), record.metric_lines(), record.identity()) == (status, [line], IDENTITY)
    assert record.config() == compose(["algorithm=grpo", "seed=3"])


@pytest.mark.long
def test_readers_never_see_part_of_a_file_while_its_writer_is_killed(tmp_path: Path) -> None:
    script = (
        "import sys; from pathlib import Path; from minrl.core.files import write_json\n"
        "n = 0\nwhile True:\n    n += 1\n    write_json(Path(sys.argv[1]), {'n': n, 'text': 'x' * 20000})\n"
    )
    file = tmp_path / "status.json"
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    writer = subprocess.Popen([sys.executable, "-c", script, str(file)], env=environment)
    try:
        while not file.is_file() and writer.poll() is None:
            time.sleep(0.05)
        for _ in range(200):
            assert len(read_json(file)["text"]) == 20000
    finally:
        writer.send_signal(signal.SIGKILL)
        writer.wait()
    assert len(read_json(file)["text"]) == 20000


def test_artifacts_are_the_configuration_samples_and_evaluations(record: TrialRecord) -> None:
    _created(record)
    for name in ("samples/step_0.parquet", "eval/step_0.json", "checkpoints/step_0/x.bin", "samples/.half.tmp"):
        (record.path / name).parent.mkdir(parents=True, exist_ok=True)
        (record.path / name).write_text("x")
    names = [path.relative_to(record.path).as_posix() for path in record.artifacts()]
    assert names == ["config.yaml", "samples/step_0.parquet", "eval/step_0.json"]


@pytest.mark.parametrize(
    "text",
    [
        b"seed: 3\ntask:\n  params:\n    levels: [1, 2]\nscale: tiny\n",
        b"# edited\nseed: 3\ntask: {}\n",
        b"task: &shared\n  name: math\nother: *shared\n",
        b'task: "two\nlines: of text"\nseed: 3\n',
        b"task:\n  text: |+\n    kept\n\nseed: 3\n",
    ],
)
def test_a_configuration_is_parsed_by_sections_like_the_whole_file(text: bytes) -> None:
    first = parse_config_yaml(text)
    assert first == yaml.safe_load(text)
    if isinstance(first["task"], dict):
        first["task"]["changed"] = True
    assert parse_config_yaml(text) == yaml.safe_load(text)


@pytest.mark.parametrize("text", [b"", b"text", b"seed: 3\ntask: [\n"])
def test_text_without_a_configuration_is_rejected(text: bytes) -> None:
    with pytest.raises(ValueError, match=r"no mapping|while parsing"):
        parse_config_yaml(text)
