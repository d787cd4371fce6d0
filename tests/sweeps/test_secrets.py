"""An invented key in each kind of setting reaches no output, also not inside Parquet, SQLite or a compressed page."""

import base64
import gzip
import io
import json
import re
import sqlite3
import zipfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pyarrow.parquet as pq
import pytest
import yaml

from minrl.analysis.runs.frames import build_run_table
from minrl.analysis.runs.stores import StoredRun
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.masking import MASK, mask_secrets
from minrl.sweeps.file.spec import load_spec
from tests.sweeps.conftest import SECOND_LONG, start_minrl

MARK = "Zq9"  # in each invented key
PACKED = re.compile(rb'"(H4sI[A-Za-z0-9+/=]+)"')  # a compressed document in a report
TRAINER = """
echo "called with $@"
[ "$3" = 0 ] && { echo "Error: the judge rejects $4" >&2; exit 1; }
for step in 1 2; do echo "{\\"step\\": $step, \\"accuracy\\": 0.$(($3 + $2 * $3 / 10))}" >> "$1/log.jsonl"; done
"""
CUSTOM = {
    "command": "bash train.sh {dir} {seed} {level} {api_key} {url} {password} {answer_key} --hf-token Zq9command7",
    "metrics": "jsonl",
    "seeds": [0, 1],
    "tags": {"judge_key": "Zq9tag77777"},
    "overrides": {"password": "Zq9common7", "answer_key": "readable"},
    "axes": {"url": ["https://me:Zq9axis7@judge.example/v1", "https://Zq9axis8@judge.example/v2"]},
    "variants": {
        "low": {"level": 20, "api_key": "Zq9low7"},
        "high": {"level": 40, "api_key": "Zq9high7"},
        "failing": {"level": 0, "api_key": "Zq9failing7"},
    },
}
REWARD = """
FALLBACK_TOKEN = "Zq9literal7"

def grade(response, answer, api_key, judge, answer_key):
    print("grading with", api_key, judge)
    return float(answer in response)
"""
BUILT_IN = {
    "seeds": [0],
    "overrides": [
        *SECOND_LONG,
        "task.reward=judge:grade",
        "task.reward_params.api_key=Zq9common7",
        "task.reward_params.answer_key=readable",
        "task.reward_params.judge={url: 'https://Zq9login7@judge.example', keys: [Zq9listed77], pwd: Zq9nested7}",
    ],
    "variants": {
        "low": ["algorithm=grpo"],
        "high": ["algorithm=grpo", "optim.lr_scale=2", "task.reward_params.api_key=Zq9high7"],
    },
}


def _unpack(name: str, content: bytes) -> Iterator[tuple[str, bytes]]:
    yield name, name.encode() + PACKED.sub(b"", content)  # base64 has the mark by chance
    if name.endswith(".zip"):
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            for member in archive.namelist():
                yield from _unpack(f"{name}/{member}", archive.read(member))
    elif name.endswith(".parquet"):
        yield name, str(pq.read_table(io.BytesIO(content)).to_pylist()).encode()
    elif name.endswith(".html"):
        for packed in PACKED.findall(content):
            yield name, gzip.decompress(base64.b64decode(packed))


def _read_outputs(folder: Path) -> Iterator[tuple[str, bytes]]:
    with closing(sqlite3.connect(folder / "runs" / "mlflow.db")) as database:
        yield "mlflow.db", "\n".join(database.iterdump()).encode()
    for file in (*(folder / "out").rglob("*"), *(folder / "runs" / "mlartifacts").rglob("*")):
        if file.is_file():
            yield from _unpack(file.relative_to(folder).as_posix(), file.read_bytes())


def _run(folder: Path, *arguments: str, code: int = 0) -> str:
    process = start_minrl(arguments, folder)
    said = process.communicate()[0]
    assert process.returncode == code, said
    with (folder / "out" / "terminal.txt").open("a") as terminal:
        terminal.write(said)
    return said


def _write_project(folder: Path, sweep: dict[str, object]) -> None:
    (folder / "out").mkdir(exist_ok=True)
    (folder / "train.sh").write_text(TRAINER)
    (folder / "judge.py").write_text(REWARD)
    (folder / "week.yaml").write_text(yaml.safe_dump({"name": "week", **sweep}, sort_keys=False))


@pytest.mark.long
@pytest.mark.usefixtures("runs_dir", "store_of_runs")
@pytest.mark.parametrize("sweep", [CUSTOM, BUILT_IN], ids=["custom", "built_in"])
def test_no_output_has_a_key(sweep: dict[str, object], tmp_path: Path) -> None:
    _write_project(tmp_path, sweep)
    notify = ("--notify", "cat >> out/notified.txt")
    _run(tmp_path, "work", "week.yaml", "--allow-command", *notify, code=int(sweep is CUSTOM))
    _run(tmp_path, "export", "week", "out/week.zip", "--logs", "--code", "--samples")
    _run(tmp_path, "report", "out/week.zip", "--out", "out/week.html")
    compared = [_run(tmp_path, "compare", source, "--against", "low", "--json") for source in ("week", "out/week.zip")]
    (tmp_path / "week.yaml").write_text((tmp_path / "week.yaml").read_text().replace("judge.example", "other.example"))
    _run(tmp_path, "sweep", "week.yaml", "--dry-run", "--allow-command")

    outputs = list(_read_outputs(tmp_path))
    assert {name: match[0] for name, text in outputs if (match := re.search(b".{0,80}" + MARK.encode(), text))} == {}
    readable = {Path(name).name for name, text in outputs if b"readable" in text and b"MASKED" in text}
    assert readable >= {"mlflow.db", "config.yaml", "plan.json", "manifest.json", "runs.parquet", "week.html"}
    assert any(name.startswith("out/week.zip") and name.endswith("log.txt") for name, _ in outputs)
    assert all(MARK in file.read_text() for file in (tmp_path / "runs" / "week").glob("*/config.yaml"))
    for said in compared:
        comparisons = json.JSONDecoder().raw_decode(said[said.index("{") :])[0]["comparisons"]
        high = next(each for each in comparisons if each["of"] == "high")
        assert "program.values" not in said
        assert "api_key" not in said
        assert sweep is BUILT_IN or high["difference"] == pytest.approx(0.21)


@pytest.mark.long
def test_a_sweep_from_a_masked_archive_asks_for_the_value_and_then_reuses_its_trials(tmp_path: Path) -> None:
    sweep = {**CUSTOM, "seeds": [0], "variants": {"low": {"level": 20, "api_key": "Zq9low7", "url": "u"}}}
    del sweep["axes"]
    _write_project(tmp_path, sweep)
    _run(tmp_path, "work", "week.yaml", "--allow-command", "--offline")
    _run(tmp_path, "export", "week", "out/week.zip")
    reuse = ("sweep", "week.yaml", "--allow-command", "--dry-run", "--runs-dir", "new", "--reuse", "out/week.zip")
    _write_project(tmp_path, mask_secrets(sweep))
    assert "replace MASKED with your own value" in _run(tmp_path, *reuse, code=2)
    text = re.sub(rf"{MASK}[\w-]*", "Zq9another7", (tmp_path / "week.yaml").read_text())
    (tmp_path / "week.yaml").write_text(text)
    assert "0 to run" not in _run(tmp_path, *reuse)
    _write_project(tmp_path, {**sweep, "variants": {"low": {"level": 20, "api_key": "Zq9another7", "url": "u"}}})
    assert "0 to run" in _run(tmp_path, *reuse)


def test_stored_secrets_are_masked_when_they_are_read() -> None:
    def store(key: str) -> StoredRun:
        tags = {keys.TAG_SWEEP: "week", keys.TAG_VARIANT: "a", keys.TAG_SEED: "0", keys.TAG_FINISH_REASON: f"bad {key}"}
        return StoredRun(key[-1], tags | {keys.TAG_AXES: json.dumps({"token": key})}, {"task.params.api_key": key}, 0)

    table, _ = build_run_table([store("Zq9stored-1"), store("Zq9stored-2")])
    assert MARK not in table.to_csv()
    assert (table["point"].nunique(), set(table["finish_reason"])) == (2, {"bad MASKED"})


@pytest.mark.parametrize(("value", "shown"), [("Zq9command7", "MASKED"), ("x$(./run1)", "x$(./run1)")])
def test_the_question_before_a_command_hides_a_key_but_never_code(value: str, shown: str, tmp_path: Path) -> None:
    _write_project(tmp_path, {**CUSTOM, "command": str(CUSTOM["command"]).replace("Zq9command7", value)})
    with pytest.raises(ConfigError, match=re.escape(f"--hf-token {shown}`")):
        (spec := load_spec(tmp_path / "week.yaml")).trainer.ask_consent(spec, None, is_given=False)
