"""Scalars that are read many at a time are those that the messages hold one by one."""

import random
import struct
from pathlib import Path

import pytest

from minrl.analysis.imports.formats import tensorboard
from minrl.analysis.imports.formats.protobuf_messages import get_event_class

TAGS = ("loss", "val/accuracy", "é" * 70, "reward\x15", "x")
STEPS = (0, 1, 127, 128, 20_000, 3_000_000, 2**40, -1)


def record(draw: random.Random) -> bytes:
    """One value, or two, as a scalar or a tensor; or a text."""
    found = get_event_class()(wall_time=draw.random(), step=draw.choice(STEPS))
    if found.step == 0:
        found.ClearField("step")
    for _ in range(draw.choice((1, 1, 1, 2))):
        value = found.summary.value.add(tag=draw.choice(TAGS).encode())
        if draw.random() < 0.8:
            value.simple_value = draw.choice((draw.random(), float("nan"), float("inf")))
        else:
            value.tensor.dtype = 1
            value.tensor.float_val.append(draw.random())
    content: bytes = found.SerializeToString()
    return struct.pack("<QI", len(content), 0) + content + bytes(4)


@pytest.mark.parametrize("seed", range(5))
def test_bulk_decoding_matches_protobuf_decoding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    draw = random.Random(seed)
    files = [tmp_path / f"events.out.tfevents.{place}" for place in range(2)]
    for file in files:
        file.write_bytes(b"".join(record(draw) for _ in range(300)))
    quick = tensorboard.read_events(files, "run", tmp_path)
    monkeypatch.setattr(tensorboard, "decode_scalars_in_bulk", lambda *_: [])
    slow = tensorboard.read_events(files, "run", tmp_path)
    assert quick.metrics.keys() == slow.metrics.keys()
    for key, (steps, values) in slow.metrics.items():
        assert quick.metrics[key][0].tolist() == steps.tolist()
        assert quick.metrics[key][1].tolist() == values.tolist()
