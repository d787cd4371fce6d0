"""Display names go from the sweep file to all views, and ids stay wherever programs read them."""

import json
import re
from pathlib import Path

import pytest
import yaml

from minrl import open_study
from minrl.core.files import write_checksummed_json
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.display_names import DisplayNames, merge_display_names
from minrl.records.plan import PLAN_FILE, read_plan
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.progress.mlflow_summary import build_mlflow_summary
from minrl.sweeps.progress.sweep_result import describe_sweep
from tests.conftest import Minrl
from tests.test_one_result import render_dashboard, render_sweep_summary
from tests.written_sweep import write_sweep

NAMES = {"variants": {"vq": "Old one", "vz": "New one"}, "benchmarks": {"held_out": "Sums", "bq": "Cold, 50%"}}
IDS = re.compile(r"\b(vq|vz|bq)\b")


def write_named_sweep(runs_dir: Path, **options) -> Path:
    variants = {"vq": ["algorithm=grpo"], "vz": ["algorithm=raft"]}
    sweep = write_sweep(runs_dir, variants, evaluations={"bq": ["evaluation.temperature=0.5"]}, **options)
    plan = {key: value for key, value in read_plan(sweep).items() if key != "checksum"}
    write_checksummed_json(sweep / PLAN_FILE, {**plan, "display_names": NAMES})
    return sweep


@pytest.mark.parametrize("options", [{"states": {("vz", 3): "failed"}}, {"axes": {"optim.lr_scale": [1, 3, 9]}}])
@pytest.mark.release
def test_people_read_no_id_and_programs_no_name(options: dict, tmp_path: Path, minrl: Minrl) -> None:
    sweep = write_named_sweep(tmp_path / "runs", **options)
    study, command = open_study("mine", sweep.parent), ("compare", "mine", "--against", "vq")
    publication, session = study.publication("vq"), DashboardSession(["mine"], sweep.parent)
    mlflow = build_mlflow_summary(read_ledger(sweep), {"display_names": NAMES}, describe_sweep("mine", sweep.parent))
    figures = [study.figure(name) for name in ("result", "differences", "learning_curves")]
    views = {
        "terminal": minrl(*command).stdout,
        "details": minrl(*command, "--details").stdout.partition("Not shown")[0],
        "end of the sweep": render_sweep_summary(sweep, True).partition("\nfailed")[0].partition("minrl ")[0],
        "table": publication.table("tex"),
        "methods": publication.methods(),
        "summary": publication.summary(),
        "dashboard": render_dashboard(sweep),
        "legend": str([point["name"] for point in build_document(session, "overview", {})["points"]]),
        "MLflow": mlflow.verdict + mlflow.description.partition("Trials:")[0],
        "figures": str([(figure.layout.meta["finding"], figure.layout.meta["caption"]) for figure in figures]),
        "curves": str([trace.name for trace in figures[-1].data]),
    }
    with_ids = {
        name: [line for line in text.splitlines() if IDS.search(line) and "incomplete" not in line]
        for name, text in views.items()
    }
    assert {name: lines for name, lines in with_ids.items() if lines} == {}
    assert [name for name, text in views.items() if "New one" not in text] == []
    assert all("Sums" in views[name] and "Cold, 50" in views[name] for name in ("terminal", "table", "dashboard"))

    assert {entry["of"] for entry in json.loads(minrl(*command, "--json").stdout)["comparisons"]} == {"vz"}
    assert set(study.table("vq").frame["against"]) == {"vq"}
    assert any(metric.startswith("bq/vz") for metric in mlflow.metrics)
    assert minrl("export", "mine", "study.zip").returncode == 0
    assert open_study(tmp_path / "study.zip").publication("vq").table() == views["table"]


@pytest.mark.parametrize(
    ("names", "message"),
    [
        ({"variants": {"a": "First", "base": "Untrained"}, "benchmarks": {"within_reach": "Easy", "cold": "C"}}, None),
        ({"variants": {"c": "Third"}}, "unknown variant 'c'"),
        ({"variants": {"a": "One", "b": " One"}}, "a and b are both called 'One'"),
        ({"variants": {"a": "b"}}, "a and b are both called 'b'"),
        ({"variants": {"a": ""}}, "display_names.variants.a must have"),
        ({"variants": {"a": 1.10}}, "a text"),
        ({"a": "First"}, "variants"),
        ({"benchmarks": {"within_rech": "Easy"}}, "unknown benchmark 'within_rech'"),
        ({"benchmarks": {"held_out": "cold"}}, "held_out and cold are both called 'cold'"),
    ],
)
def test_the_sweep_file_is_checked(names: dict, message: str | None, tmp_path: Path, minrl: Minrl) -> None:
    content = {"name": "mine", "variants": {"a": [], "b": ["algorithm=grpo"]}, "seeds": [0], "display_names": names}
    (tmp_path / "mine.yaml").write_text(yaml.dump(content | {"evaluations": {"cold": ["evaluation.temperature=0.5"]}}))
    done = minrl("sweep", "mine.yaml", "--dry-run")
    assert done.returncode == (2 if message else 0), done.stderr
    assert (message or "") in " ".join(done.stderr.split())


def test_pooled_sweeps_keep_their_names_and_tell_equal_ones_apart() -> None:
    parts = [DisplayNames({"a": "Ours", "c": "GRPO"}), DisplayNames({"b": "Ours", "c": "Other"})]
    assert merge_display_names(parts, "abc").name_variants("abc") == ["Ours (a)", "Ours (b)", "GRPO"]


@pytest.mark.long
@pytest.mark.release
def test_an_edited_name_trains_nothing_and_is_no_new_look(tmp_path: Path, minrl_process: Minrl, minrl: Minrl) -> None:
    log = """echo x >> {dir}/started; echo '{{"step": 1, "accuracy": 0.{level}{seed}}}' > {dir}/log.jsonl"""
    content = {"name": "mine", "command": log, "metrics": "jsonl", "seeds": [0]}
    content["variants"] = {"a": {"level": 4}, "b": {"level": 5}}
    for name in ("First", "Second"):
        (tmp_path / "mine.yaml").write_text(yaml.dump(content | {"display_names": {"variants": {"b": name}}}))
        done = minrl_process("work", "mine.yaml", "--offline", "--allow-command")
        assert done.returncode == 0, done.stderr
        assert f"{name} differs from a in level (5)." in open_study("mine", tmp_path / "runs").publication().methods()
    assert [file.read_text() for file in tmp_path.glob("runs/mine/**/started")] == ["x\n"] * 2
    assert not read_plan(tmp_path / "runs/mine")["earlier_looks"]
