"""Input at a limit is read, and input beyond it is rejected before it is loaded."""

import gzip
import json
import zipfile
from collections.abc import Callable
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from minrl.analysis.imports.formats.settings import read_settings_file
from minrl.config.compose import compose
from minrl.core import limits
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_NESTING, MAX_OVERRIDE_NESTING, LimitError, iter_file_lines, parse_json
from minrl.core.tables import open_table, read_table, sizes
from minrl.core.values import parse_yaml
from minrl.sweeps.file.spec import load_spec


@pytest.mark.parametrize("parse", [parse_json, lambda text: parse_json(text.encode()), parse_yaml])
@pytest.mark.parametrize(("opens", "closes"), [("[", "]"), ('{"a": ', "}")])
def test_nesting(parse: Callable[[str], object], opens: str, closes: str) -> None:
    assert parse(opens * MAX_NESTING + "1" + closes * MAX_NESTING)
    for levels in (MAX_NESTING + 1, 100_000):
        with pytest.raises(LimitError, match=str(MAX_NESTING)):
            parse(opens * levels + "1" + closes * levels)


def test_brackets_in_texts_and_in_a_row_are_no_nesting() -> None:
    assert parse_json(f'["{"[" * 500}"{", []" * 500}]') == ["[" * 500, *[[]] * 500]
    limits.check_override_nesting(f"task.params.x=['{'[' * 500}'{', []' * 500}]")


def test_aliases_count_as_what_they_stand_for() -> None:
    def chained(levels: int, times: int) -> str:
        return "a0: &a0 [1]\n" + "".join(f"a{n + 1}: &a{n + 1} [{f'*a{n}, ' * times}]\n" for n in range(levels))

    assert parse_yaml(chained(1, 2))["a1"] == [[1], [1]]
    for text in (chained(MAX_NESTING, 1), chained(10, 10), "&a [*a]", "&a {<<: *a}"):
        with pytest.raises(LimitError):
            parse_yaml(text)


@pytest.mark.parametrize("levels", [MAX_OVERRIDE_NESTING, 2000])
def test_nesting_of_overrides(levels: int) -> None:
    values = ["[" * levels + "]" * levels, "{a:" * levels + "1" + "}" * levels, "f(" * levels + ")" * levels]
    for override in (*(f"task.params.x={value}" for value in values), f"task.params{'.a' * levels}=1"):
        with pytest.raises(LimitError):
            compose([override])


def test_an_override_at_the_limit_is_composed() -> None:
    levels = MAX_OVERRIDE_NESTING - 2
    assert compose([f"task.params.x={'{a:' * levels}1{'}' * levels}"]).task.params["x"]


@pytest.mark.parametrize("name", ["t.csv", "t.csv.gz", "t.jsonl", "t.jsonl.gz"])
def test_length_of_a_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    monkeypatch.setattr(limits, "MAX_LINE_BYTES", 100)
    monkeypatch.setattr(sizes, "CHUNK_BYTES", 16)

    def written(length: int) -> Path:
        text = f"a,b\n1,2\n1,{'x' * length}\n" if "csv" in name else f'{{"b": 1}}\n\n{{"b": "{"x" * length}"}}\n'
        (tmp_path / name).write_bytes(gzip.compress(text.encode()) if name.endswith(".gz") else text.encode())
        return tmp_path / name

    assert len(read_table(written(80))) == 2
    with pytest.raises(LimitError, match=f"{name}: line 3"):
        read_table(written(101))
    if not name.endswith(".gz"):
        with pytest.raises(LimitError, match=f"{name}: line 3"):
            list(iter_file_lines(tmp_path / name))


def test_a_json_document_may_be_one_long_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_LINE_BYTES", 100)
    (tmp_path / "t.json").write_text(json.dumps([{"a": 1}] * 100))
    assert len(read_table(tmp_path / "t.json")) == 100


def test_unpacked_size_of_gzip(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "t.csv.gz").write_bytes(gzip.compress(b"a,b\n" + b"1,2\n" * 99))
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 400)
    assert len(read_table(tmp_path / "t.csv.gz")) == 99
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 399)
    with pytest.raises(LimitError):
        read_table(tmp_path / "t.csv.gz")


def test_one_wide_row_does_not_fill_memory(tmp_path: Path) -> None:
    (tmp_path / "t.csv").write_text("a,b\n" + "1,2\n" * 20_000 + "," * 20_000)
    with pytest.raises(LimitError):
        read_table(tmp_path / "t.csv")


def test_values_of_parquet_count_only_in_wanted_columns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pq.write_table(pa.table({"a": [1] * 10, "b": [[1] * 10] * 10}), tmp_path / "t.parquet")
    monkeypatch.setattr(limits, "MAX_VALUES", 109)
    assert len(list(open_table(tmp_path / "t.parquet").rows(["b"]))) == 10
    with pytest.raises(LimitError, match="110"):
        read_table(tmp_path / "t.parquet")


@pytest.mark.parametrize("cell", ["x" * 1000, ["x" * 500] * 2, {"text": "x" * 1000, "n": 1}], ids=type)
def test_repeated_texts_of_parquet_count_each_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cell: object
) -> None:
    pq.write_table(pa.table({"a": [cell] * 100}), tmp_path / "t.parquet")
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 100_000)
    assert len(read_table(tmp_path / "t.parquet")) == 100
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 99_999)
    with pytest.raises(LimitError):
        read_table(tmp_path / "t.parquet")


def test_size_of_a_workbook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def written(cell: str, compression: int = zipfile.ZIP_DEFLATED) -> Path:
        with zipfile.ZipFile(tmp_path / "t.xlsx", "w", compression) as book:
            book.writestr("xl/sheet.xml", f'<c r="A1"><v>1</v></c>{cell}')
        return tmp_path / "t.xlsx"

    sizes.check_workbook_size(written('<c r="XFD1048576" s="1"/>'))
    with pytest.raises(LimitError, match=f"{16384 * 1048576:,}"):
        read_table(written('<c r="XFD1048576"><v>1</v></c>'))
    with pytest.raises(ConfigError, match="deflate"):
        read_table(written("", zipfile.ZIP_BZIP2))
    monkeypatch.setattr(limits, "MAX_UNPACKED_BYTES", 1000)
    with pytest.raises(LimitError):
        read_table(written(" " * 1000))


def test_size_of_a_sweep_file(tmp_path: Path) -> None:
    file, text = tmp_path / "week.yaml", "name: week\nvariants: {grpo: [algorithm=grpo]}\nseeds: [0]\n#"
    file.write_text(text.ljust(limits.MAX_YAML_BYTES))
    assert load_spec(file).name == "week"
    file.write_text(text.ljust(limits.MAX_YAML_BYTES + 1))
    with pytest.raises(ConfigError, match=r"week\.yaml: it is larger than the limit of 1 MiB"):
        load_spec(file)
    assert read_settings_file(file)["name"] == "week", "other programs write larger files"
