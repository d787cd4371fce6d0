"""Parameters of tools, the files that tools read, and a dataset's columns of tools."""

import json
import os
import re
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial, update_wrapper
from pathlib import Path
from types import SimpleNamespace

import pytest

from minrl.config import TaskConfig, TrialConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.file_reads import list_loaded_files
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.custom_code.tools import load_all_tools
from minrl.trainer.data.check import check_columns
from tests.ids import compute_ids

READER = """
import sqlite3
from pathlib import Path

Path("early.txt").read_text()

def read(paths=None):
    Path("scratch.txt").write_text(Path("corpus/late.txt").read_text())
    Path("scratch.txt").read_text()
    sqlite3.connect("file:shop.db?mode=ro", uri=True).close()
    sqlite3.connect(":memory:").close()
"""


def search(corpus, query: str | None, limit=1) -> str:
    """Searches.

    Args:
        query: A word.
    """
    return repr((corpus, query, limit))


def write_call(**arguments):
    return f"<tool_call>{json.dumps({'name': 'search', 'arguments': arguments})}</tool_call>"


@pytest.fixture
def reader(tmp_path, monkeypatch):
    """Builds the settings of a trial with the tool in `READER`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("corpus").mkdir()
    for name, text in {"file_tool.py": READER, "early.txt": "a", "corpus/late.txt": "b"}.items():
        Path(name).write_text(text)
    sqlite3.connect("shop.db").close()
    yield lambda *paths: TrialConfig(task=TaskConfig(tools="file_tool.py:read", tool_params={"paths": list(paths)}))
    sys.modules.pop("file_tool", None)


@pytest.mark.parametrize(
    ("tool", "params"),
    [
        (search, ["corpus=c", "limit=3"]),
        (partial(search, "c", limit=3), []),
        (partial(search, corpus="c", limit=2), ["limit=3"]),
        (partial(update_wrapper(partial(search, "c"), search), limit=3), []),
    ],
)
def test_a_tool_gets_parameters_that_the_model_cannot_set(play, tool, params):
    texts = [write_call(query="q"), write_call(query="q", limit=9), "7"]
    rollout = play(SimpleNamespace(tools=[tool]), texts, *(f"task.tool_params.{each}" for each in params), model="json")
    results = [call.result for turn in rollout.episode.turns for call in turn.calls]
    assert results == ["('c', 'q', 3)", "Error: unknown argument limit"]


def test_an_unknown_parameter_is_rejected():
    with pytest.raises(ConfigError, match=r"task.tool_params.corpos.*did you mean.*corpus"):
        load_all_tools(SimpleNamespace(tools=[search]), TaskConfig(tool_params={"corpos": "c"}))


def test_the_text_null_is_none_only_in_xml(play):
    task = SimpleNamespace(tools=[partial(search, "c", limit=1)])
    xml = "<tool_call><function=search><parameter=query>null</parameter></function></tool_call>"
    for model, text, value in [("xml", xml, None), ("json", write_call(query="null"), "null")]:
        assert play(task, [text, "7"], model=model).episode.turns[0].calls[0].arguments == {"query": value}


@pytest.mark.parametrize(("path", "is_new"), [("corpus", True), ("corpus/late.txt", True), ("early.txt", False)])
def test_declared_files_count_in_the_id_of_the_trial_but_not_of_its_base(reader, path, is_new):
    before = compute_ids(reader(path))
    Path("corpus/late.txt").write_text("corrected")
    assert (compute_ids(reader(path)).trial != before.trial) is is_new
    assert compute_ids(reader("other")).base == before.base


def test_the_files_that_a_tool_reads_are_recorded_in_any_thread(reader):
    def list_names():
        return sorted(os.path.relpath(path) for path in list_loaded_files() if path.startswith(os.getcwd()))

    [tool] = load_all_tools(None, reader().task)
    assert list_names() == ["early.txt", "file_tool.py"]
    with ThreadPoolExecutor() as pool:
        pool.submit(tool.function).result()
    assert list_names() == ["corpus/late.txt", "early.txt", "file_tool.py", "shop.db"]


@pytest.mark.parametrize("name", ["math", "data"])
@pytest.mark.parametrize(
    ("cells", "named"),
    [
        ({"tools": [{"name": "search"}]}, "'tools'"),
        ({"agent_name": "a", "extra_info": {"tools_kwargs": {"f": {}}}}, "'agent_name', 'extra_info.tools_kwargs'"),
        ({"tools": "[]", "agent_name": "single_turn_agent"}, None),
    ],
)
def test_columns_of_tools_are_named_as_unused(tmp_path, name, cells, named):
    file = tmp_path / "rows.jsonl"
    file.write_text("\n".join(json.dumps({"question": f"Q{n}?", "answer": n, **cells}) for n in range(30)))
    config = compose([f"task={name}", "task.clean=false", f"task.params.train={file}"])
    task = load_task(config.task)
    task.heldout()
    assert [f"{named} are unused" in line for line in check_columns(config, task)] == ([True] if named else [])


def test_the_request_in_a_row_of_nemo_gym_is_named_with_advice_that_works(tmp_path):
    file = tmp_path / "rows.jsonl"
    chats = [[{"role": "system", "content": "Think."}, {"role": "user", "content": f"Q{n}?"}] for n in range(30)]
    rows = [{"question": f"Q{n}?", "answer": n, "responses_create_params": {"input": chats[n]}} for n in range(30)]
    file.write_text("\n".join(map(json.dumps, rows)))
    settings = ["task=math", "task.clean=false", f"task.params.train={file}"]
    [warning] = check_columns(config := compose(settings), load_task(config.task))
    [advice] = re.findall(r"set (\S+)\. All rows", warning)
    task = load_task((config := compose([*settings, advice])).task)
    assert task.heldout()[0].system == "Think."
    assert not list(check_columns(config, task))
