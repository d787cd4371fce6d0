"""What minrl's trainer records of the files and packages that custom code uses without Python's `open`."""

import importlib
import os
import sys
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from minrl.trainer.custom_code.file_reads import import_recorded, list_imported_names, list_loaded_files

HEAD = '''"""See notes.json."""
import os, subprocess, sys
from pathlib import Path
import pyarrow as pa, pyarrow.parquet as pq
HERE = Path(__file__).parent
'''


@pytest.fixture
def load(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("data").mkdir()
    pq.write_table(pa.table({"points": [1]}), "data/points.parquet")
    Path("notes.json").write_text("{}")
    Path("grade.sh").write_text("cat data/points.parquet > /dev/null  # see notes.json")

    def load_module(text):
        Path("mentioning.py").write_text(HEAD + text)
        return import_recorded(lambda: importlib.import_module("mentioning"))

    yield load_module
    sys.modules.pop("mentioning", None)


def list_names():
    return {os.path.relpath(path) for path in list_loaded_files() if path.startswith(os.getcwd())} - {"mentioning.py"}


@pytest.mark.parametrize("is_in_function", [False, True])
@pytest.mark.parametrize(
    ("call", "script"),
    [
        ("pq.read_table(HERE / 'data' / 'points.parquet')", None),
        ("pq.read_table('data')", None),
        ("pa.memory_map(mode='r', path='data/points.parquet')", None),
        ("subprocess.run(['wc', 'points.parquet'], cwd='data', check=True)", None),
        ("os.system('bash grade.sh')", "grade.sh"),
    ],
)
def test_compiled_readers_and_other_programs_are_seen(load, call, script, is_in_function):
    module = load(f"def grade():\n    'As in notes.json'\n    {call}" if is_in_function else call)
    if is_in_function:
        assert list_names() == set()
        module.grade()
    assert list_names() == {"data/points.parquet", script} - {None}


def test_texts_that_name_no_input_add_nothing(load):
    module = load("def grade(response):\n    return pa.scalar(response)")
    for response in (".", "..", "/", "", "*", "a\0b", "x" * 300, "y" * 5000):
        module.grade(response)
    assert list_names() == set()


def test_imports_are_listed_also_inside_functions(load):
    load("def grade():\n    from scipy.stats import norm")
    assert {"pyarrow", "scipy"} <= list_imported_names(list_loaded_files())


def test_scripts_that_a_script_sources_are_seen(load):
    Path("outer.sh").write_text(". ./inner.sh")
    Path("inner.sh").write_text("false && . ./outer.sh; . ./grade.sh")
    load("os.system('bash outer.sh')")
    assert list_names() == {"outer.sh", "inner.sh", "grade.sh", "data/points.parquet"}
