"""Excel's workbooks: which sheet, which rows, and what its cells become."""

import datetime
import zipfile
from pathlib import Path
from xml.sax.saxutils import escape

import pytest

from minrl.core.errors import ConfigError
from minrl.core.tables import read_table

pytest.importorskip("python_calamine")

SPACE = 'xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"'
OFFICE = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
TYPES = """<Types xmlns="http://schemas.openxmlformats.org/package/2006/content-types">
<Default Extension="xml" ContentType="application/xml"/>
<Default Extension="rels" ContentType="application/vnd.openxmlformats-package.relationships+xml"/></Types>"""
DATE = '<c s="1"><v>{}</v></c>'


def write(path: Path, **sheets: list[list[object]]) -> Path:
    """The least that Excel would open. A date is given as the number of its day."""

    def cell(value: object) -> str:
        if isinstance(value, datetime.date):
            return DATE.format((value - datetime.date(1899, 12, 30)).days)
        if isinstance(value, bool):
            return f'<c t="b"><v>{int(value)}</v></c>'
        if isinstance(value, int | float):
            return f"<c><v>{value}</v></c>"
        return f'<c t="inlineStr"><is><t>{escape(str(value))}</t></is></c>'

    names = "".join(f'<sheet name="{name}" sheetId="{n}" r:id="r{n}"/>' for n, name in enumerate(sheets, 1))
    links = [
        f'<Relationship Id="r{n}" Type="{OFFICE}/worksheet" Target="s{n}.xml"/>' for n in range(1, len(sheets) + 1)
    ]
    links.append(f'<Relationship Id="styles" Type="{OFFICE}/styles" Target="styles.xml"/>')
    relations = "<Relationships xmlns='http://schemas.openxmlformats.org/package/2006/relationships'>{}</Relationships>"
    with zipfile.ZipFile(path, "w") as file:
        file.writestr("[Content_Types].xml", TYPES)
        start = f'<Relationship Id="r" Type="{OFFICE}/officeDocument" Target="xl/workbook.xml"/>'
        file.writestr("_rels/.rels", relations.format(start))
        file.writestr("xl/workbook.xml", f'<workbook {SPACE} xmlns:r="{OFFICE}"><sheets>{names}</sheets></workbook>')
        file.writestr("xl/_rels/workbook.xml.rels", relations.format("".join(links)))
        formats = '<cellXfs count="2"><xf numFmtId="0"/><xf numFmtId="14"/></cellXfs>'
        file.writestr("xl/styles.xml", f"<styleSheet {SPACE}>{formats}</styleSheet>")
        for number, rows in enumerate(sheets.values(), 1):
            content = "".join(f"<row>{''.join(map(cell, row))}</row>" for row in rows)
            file.writestr(f"xl/s{number}.xml", f"<worksheet {SPACE}><sheetData>{content}</sheetData></worksheet>")
    return path


def test_cells_keep_their_kinds_and_the_title_is_left_out(tmp_path: Path) -> None:
    day = datetime.date(2025, 1, 5)
    table = [
        ["My problems"],
        [""],
        ["question", "answer"],
        ["1+1?", 2],
        ["a", "007"],
        ["b", 1.5],
        ["c", day],
        ["d", True],
    ]
    found = read_table(write(tmp_path / "x.xlsx", Sheet=table))
    assert list(found["question"]) == ["1+1?", "a", "b", "c", "d"]
    assert list(found["answer"])[:3] == [2, "007", 1.5]
    assert list(found["answer"])[3] == datetime.datetime(2025, 1, 5)
    assert list(found["answer"])[4] is True
    assert list(found.index) == [4, 5, 6, 7, 8]


def test_the_sheet_with_the_table_is_found_behind_notes(tmp_path: Path) -> None:
    file = write(
        tmp_path / "x.xlsx", Notes=[["Read me"]], Other=[["a", "b"], [1, 2]], Data=[["q", "answer"], ["1", "2"]]
    )
    with pytest.raises(ConfigError, match=r"several sheets with a table \(Other, Data\)"):
        read_table(file)
    assert list(read_table(file, ["answer"]).columns) == ["q", "answer"]


def test_a_damaged_workbook_is_named_in_one_line(tmp_path: Path) -> None:
    (tmp_path / "x.xlsx").write_bytes(b"PK\x03\x04 and nothing more")
    with pytest.raises(ConfigError, match=r"x\.xlsx: cannot be read as an Excel file") as error:
        read_table(tmp_path / "x.xlsx")
    assert "\n" not in str(error.value)
