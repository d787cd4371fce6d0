"""Checksums cover a trial's permanent files, and not what a killed process has left next to them."""

import hashlib
import zlib

import pytest

from minrl.records.checksums import CHECKSUMS_FILE, find_checksum_mismatches, write_checksums

PERMANENT = "samples/step_0.parquet"


def write_as_in_0_7(folder, files):
    lines = "".join(f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.relative_to(folder)}\n" for file in files)
    (folder / CHECKSUMS_FILE).write_text(f"{lines}# crc32 {zlib.crc32(lines.encode())}\n")


@pytest.mark.parametrize("write", [write_checksums, write_as_in_0_7])
@pytest.mark.parametrize("leftover", ["samples/.step_0.parquet.node1.77.tmp", "policies/.step_2.node1.77.tmp/weights"])
def test_only_a_permanent_file_can_be_lost(tmp_path, write, leftover):
    files = [tmp_path / PERMANENT, tmp_path / leftover]
    for file in files:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("content")
    write(tmp_path, files)
    assert (leftover in (tmp_path / CHECKSUMS_FILE).read_text()) == (write is write_as_in_0_7)
    (tmp_path / leftover).unlink()
    assert find_checksum_mismatches(tmp_path) == []
    (tmp_path / PERMANENT).unlink()
    assert find_checksum_mismatches(tmp_path) == [tmp_path / PERMANENT]
