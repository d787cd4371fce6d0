"""Several projects share one MLflow store. A shell script is their trainer."""

import json
import subprocess
import zipfile
from pathlib import Path

import pytest
import yaml
from mlflow import MlflowClient

from minrl import open_study
from minrl.api.mlflow_pages import FIGURE_WIDTH
from minrl.core import keys
from minrl.records.plan import read_sweep_id
from minrl.records.tracking.sweep_choice import AmbiguousSweepError
from tests.records.tracking.conftest import mlflow_server  # noqa: F401
from tests.sweeps.conftest import start_minrl

TRAINER = """\
echo "the password is hunter2"
[ "$1" = 0 ] && { echo "ValueError: <b>no width</b>" >&2; exit 1; }
for step in 1 2 3 4; do echo "{\\"step\\": $step, \\"eval/accuracy\\": 0.$1$2}" >> "$3/metrics.jsonl"; done
"""


def write_project(folder, widths, **changed):
    folder.mkdir(exist_ok=True)
    (folder / "train.sh").write_text(TRAINER)
    content = {
        "name": "ablation",
        "command": "sh train.sh {width} {seed} {dir}",
        "metrics": "jsonl",
        "retries": 0,
        "variants": {name: {"width": width} for name, width in widths.items()},
        "seeds": [0],
    }
    (folder / "ablation.yaml").write_text(yaml.safe_dump(content | changed, sort_keys=False))


def start_worker(folder, uri):
    return start_minrl(["work", "ablation.yaml", "--allow-command", "--tracking-uri", uri], folder)


@pytest.mark.long
@pytest.mark.usefixtures("with_system_metrics")
def test_two_projects_log_sweeps_of_one_name_to_a_server(mlflow_server, store_uri, tmp_path, minrl):  # noqa: F811
    first, second = tmp_path / "first", tmp_path / "second"
    write_project(first, {"narrow": 3, "wide": 5, "broken": 0}, upload=["logs", "code"], tags={"project": "sums"})
    write_project(second, {"narrow": 3, "wide": 1, "broken": 0})
    git = ["git", "-C", str(first), "-c", "user.name=test", "-c", "user.email=test@example.org"]
    for arguments in (["init"], ["add", "."], ["commit", "-m", "Start"]):
        subprocess.run([*git, *arguments], check=True, capture_output=True)
    commit = subprocess.check_output([*git, "rev-parse", "HEAD"], text=True).strip()

    with mlflow_server(store_uri, tmp_path / "served") as uri:
        for worker in [start_worker(folder, uri) for folder in (first, second)]:
            printed, _ = worker.communicate()
            assert "2 done, 1 failed" in printed, printed
        first_id, second_id = (read_sweep_id(folder / "runs" / "ablation") for folder in (first, second))

        with pytest.raises(AmbiguousSweepError) as ambiguous:
            open_study("ablation", tmp_path / "runs", uri)
        for sweep_id, folder, effect in ((first_id, first, 0.2), (second_id, second, -0.2)):
            name = f"ablation@{sweep_id[:8]}"
            assert name in str(ambiguous.value)
            for study in (open_study(name, tmp_path / "runs", uri), open_study("ablation", folder / "runs", uri)):
                assert study.compare("wide", "narrow").effect == pytest.approx(effect)
        code, printed = minrl("status", f"ablation@{first_id[:8]}", "--tracking-uri", uri, "--json")
        assert (code, len(json.loads(printed))) == (0, 3)
        assert minrl("status", "ablation", "--tracking-uri", uri)[0] == 2
        assert minrl("note", "ablation", "try more seeds", "--runs-dir", "first/runs", "--tracking-uri", uri)[0] == 0

        client = MlflowClient(uri)
        stored = client.search_runs(["1"])
        runs = {(run.data.tags[keys.TAG_SWEEP_ID], run.info.run_name): run for run in stored}
        assert len(stored) == len(runs) == 8
        assert not any({keys.TAG_PLANNED, keys.TAG_SUPERSEDED} & set(run.data.tags) for run in stored)
        files = {key: {file.path for file in client.list_artifacts(run.info.run_id)} for key, run in runs.items()}
        report = client.download_artifacts(runs[first_id, "ablation"].info.run_id, "result.html", str(tmp_path))

    failed, parent = runs[first_id, "broken-seed0"].data.tags, runs[first_id, "ablation"].data.tags
    assert (failed[keys.TAG_GIT_COMMIT], failed["mlflow.source.name"]) == (commit, "ablation.yaml")
    assert failed["project"] == parent["project"] == "sums"
    assert "no width" in failed[keys.TAG_NOTE]
    assert {"log.txt", "code"} <= files[first_id, "broken-seed0"]
    assert not {"log.txt", "code"} & files[second_id, "broken-seed0"]
    assert "hunter2" not in str(runs[second_id, "broken-seed0"].data.tags)
    assert runs[first_id, "wide-seed0"].data.metrics[keys.SCORE_PERCENT] == pytest.approx(50)
    assert "try more seeds" in parent[keys.TAG_NOTE]
    assert "try more seeds" not in runs[second_id, "ablation"].data.tags[keys.TAG_NOTE]
    assert parent[keys.TAG_VERDICT] in minrl("compare", "ablation", "--runs-dir", "first/runs")[1]
    assert "+20.0" in parent[keys.TAG_NOTE]
    assert "report.html" in files[first_id, "ablation"]
    assert f'"width":{FIGURE_WIDTH}' in Path(report).read_text().rpartition("Plotly.newPlot")[2]

    for options, expected in (((), set()), (("--logs",), {"log.txt"}), (("--code",), {"train.sh"})):
        code, printed = minrl("export", "ablation", "out.zip", "--runs-dir", "first/runs", "--force", *options)
        assert code == 0, printed
        with zipfile.ZipFile(tmp_path / "out.zip") as archive:
            assert {Path(name).name for name in archive.namelist()} & {"log.txt", "train.sh"} == expected
        assert len(open_study(tmp_path / "out.zip").runs) == 3
