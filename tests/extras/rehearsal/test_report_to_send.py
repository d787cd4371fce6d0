"""The report of a rehearsal has only allowed fields."""

import json
from dataclasses import replace

from minrl.config.compose import compose, flatten_config
from minrl.extras.rehearsal.report import write_rehearsal_report
from minrl.extras.rehearsal.results import Failure, Rehearsal, RehearsedTrial

SECRET = "90817263"  # no pattern would find it


def test_no_error_warning_or_parameter_reaches_the_report(tmp_path):
    config = compose(["scale=paper_small", "algorithm=grpo"])
    params = {"url": f"judge/?key={SECRET}", "pin": int(SECRET), "nested": {"keys": ["first", SECRET]}}
    config = replace(config, task=replace(config.task, reward_params=params, correct_by=SECRET))
    failure = Failure("start", "step 1", f"denied: {SECRET}", ("judge.py:7 in reward",), error_type="HTTPError")
    trial = RehearsedTrial(["grpo"], False, failure=failure, warnings=[SECRET])
    file = tmp_path / "report.json"
    assert SECRET in trial.describe_failure()
    write_rehearsal_report(
        Rehearsal([trial], [trial.describe_failure()], [SECRET], [], True, None, None, None, file), [config]
    )

    assert SECRET not in file.read_text()
    report = json.loads(file.read_text())
    assert "HTTPError" in report["failures"][0]
    assert len(report["warnings"]) == 1
    assert report["trials"][0]["failure"]["places"] == ["judge.py:7 in reward"]
    settings, real = report["trials"][0]["settings"], flatten_config(config)
    assert settings.keys() == real.keys()
    for key in ("model.path", "optim.lr", "rollout.backend", "engine.dtype", "algorithm.baseline"):
        assert settings[key] == real[key]
