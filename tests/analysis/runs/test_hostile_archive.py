"""An archive may be anybody's: whatever stands in it is read as data or refused in one line, and leads nowhere else."""

import copy
import hashlib
import io
import json
import sys
import zipfile
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

import minrl
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.core.errors import ConfigError
from minrl.records.archive import MANIFEST_FILE

ODD = (None, 1.5, "..", [], {"x": []}, [None], 10**30)
NAMES = ("..", ".", "../../out", "/tmp/out", "a/b", "a\\b", "C:", "~", "-rf", "", "x" * 300, "a\nb", "\x1b[2J", "a\0")


@pytest.fixture(scope="module")
def members(tmp_path_factory: pytest.TempPathFactory) -> dict[str, bytes]:
    """Of an archive of one real sweep."""
    path = tmp_path_factory.mktemp("archive") / "toy.zip"
    write_archive(path, read_archive(BUILT_IN_ARCHIVE.with_name("real_model.zip")), ["reward/accuracy", "val/*"])
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist()}


def written(path: Path, members: dict[str, bytes], manifest: Any) -> Path:
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in (members | {MANIFEST_FILE: json.dumps(manifest).encode()}).items():
            archive.writestr(name, content)
    return path


def read(path: Path) -> str:
    """What is said of it, or nothing where it is read."""
    try:
        read_archive(path)
    except ConfigError as error:
        message = str(error)
    else:
        return ""
    assert "\n" not in message
    return message


def places(content: Any, so_far: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
    """The way to each value of a manifest, of lists the first item's."""
    inside = (
        content.items() if isinstance(content, dict) else enumerate(content[:1]) if isinstance(content, list) else ()
    )
    return [so_far, *(way for key, value in inside for way in places(value, (*so_far, key)))]


@pytest.mark.release
@pytest.mark.long
def test_malformed_manifest_values_do_not_crash(members: dict[str, bytes], tmp_path: Path) -> None:
    manifest = json.loads(members[MANIFEST_FILE])
    assert read(written(tmp_path / "toy.zip", members, manifest)) == ""
    entry = manifest["sweeps"][0]
    entry["plan"] = {key: value for key, value in entry["plan"].items() if key in ("code_hash", "trials", "file")}
    entry["environments"] = entry["environments"][:1]
    ways = [way for way in places(manifest) if way[:1] != ("packages",) and "environments" not in way[:-1]]
    assert len(ways) > 20
    for way in ways:
        for odd in ODD:
            changed: Any = {"": copy.deepcopy(manifest)}
            place = changed
            for key in ("", *way)[:-1]:
                place = place[key]
            place[("", *way)[-1]] = odd
            read(written(tmp_path / "toy.zip", members, changed[""]))


@pytest.mark.parametrize("name", NAMES)
def test_sweep_name_with_path_traversal_is_rejected(name: str, members: dict[str, bytes], tmp_path: Path) -> None:
    manifest = json.loads(members[MANIFEST_FILE])
    manifest["sweeps"][0]["name"] = name
    assert "a name that no sweep can have" in read(written(tmp_path / "toy.zip", members, manifest))


@pytest.mark.long
def test_table_with_a_wrong_schema_gives_a_one_line_error(members: dict[str, bytes], tmp_path: Path) -> None:
    manifest = json.loads(members[MANIFEST_FILE])
    for name in (manifest["sweeps"][0][kind] for kind in ("runs", "metrics")):
        table = pq.read_table(io.BytesIO(members[name]))
        configuration = 24  # columns like one another come behind it
        for column in [*table.column_names[:configuration], *table.column_names[configuration::20]]:
            for other in (table.drop_columns([column]), _replaced(table, column)):
                buffer = io.BytesIO()
                pq.write_table(other, buffer)
                hashes = manifest["members"] | {name: hashlib.sha256(buffer.getvalue()).hexdigest()}
                read(written(tmp_path / "toy.zip", members | {name: buffer.getvalue()}, manifest | {"members": hashes}))


def _replaced(table: pa.Table, column: str) -> pa.Table:
    odd = pa.array([[None]] * len(table))
    return table.set_column(table.column_names.index(column), column, odd)


def test_deeply_nested_or_oversized_manifest_gives_a_one_line_error(tmp_path: Path) -> None:
    for content in (b"[" * 100_000, b'{"format": ' + b"9" * 5000 + b"}", b"\xff", b"[]", b"null"):
        with zipfile.ZipFile(tmp_path / "toy.zip", "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr(MANIFEST_FILE, content)
        assert ("limit" if content.startswith(b"[[") else "not an archive of runs") in read(tmp_path / "toy.zip")


def test_an_archive_writes_nothing_outside_the_runs_folder(
    members: dict[str, bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    manifest = json.loads(members[MANIFEST_FILE])
    manifest["sweeps"][0]["name"] = "../../../out"
    written(tmp_path / "toy.zip", members, manifest)
    monkeypatch.chdir(tmp_path)
    for command in ("figures", "report", "claims"):
        monkeypatch.setattr(sys, "argv", ["minrl", command, "toy.zip", "--runs-dir", "deep/runs"])
        with pytest.raises(SystemExit) as ended:
            minrl.main()
        assert ended.value.code == 2
        assert capsys.readouterr().err.count("\n") == 1
    assert [path.name for path in tmp_path.iterdir()] == ["toy.zip"]
