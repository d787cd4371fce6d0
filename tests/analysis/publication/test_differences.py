"""The methods state how the variants differ, and the table has the base model and only benchmarks."""

import json
from pathlib import Path

import pytest

from minrl import open_study
from minrl.config.compose import compose, flatten_config
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.records.directory import TrialRecord
from minrl.records.plan import PLAN_FILE
from minrl.records.reevaluation import read_all_metric_lines
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.plan_writer import build_submission_plan
from minrl.sweeps.running.submission import Submission, plan_sweep
from tests.analysis.publication.reading import Page
from tests.in_process import own_modules
from tests.written_sweep import write_sweep

GRPO = ["algorithm=grpo", "task=math", "task.params.train=sums.jsonl", "task.params.eval.gsm8k=gsm.jsonl"]
LOSS = "trainer.algorithm.methods.cispo:loss"
# Each variant's setting, and what the methods must call its difference
CHANGES = {
    "own": ([f"algorithm.loss={LOSS}", "algorithm.loss_params.beta=0.25"], f"function ({LOSS} with beta = 0.25)"),
    "higher": (["algorithm.clip_ratio_high=0.28"], "clip range of the built-in loss (0.8 to 1.28)"),
    "free": (["algorithm.kl_loss_coef=0"], "KL coefficient (0)"),
    "decay": (["optim.weight_decay=0.5"], "optim.weight_decay (0.5)"),
    "short": (["task.params.instruction=Short."], "task.params.instruction (Short.)"),
    "scaled": (
        ["optim.lr_scale=2", "optim.lr=5e-5"],
        "unscaled learning rate (5e-05) and learning rate multiplier (2)",
    ),
}


@pytest.fixture(scope="module")
def sweep(tmp_path_factory: pytest.TempPathFactory) -> Path:
    base = [*GRPO, "optim.lr=1e-4", "optim.lr_scale=1"]
    variants = {"grpo": base, "same": base} | {name: [*base, *settings] for name, (settings, _) in CHANGES.items()}
    assert all(flatten_config(compose(own)) != flatten_config(compose(base)) for own in list(variants.values())[2:])
    return write_sweep(tmp_path_factory.mktemp("paper"), variants, 3, evaluations={"cold_start": []})


def test_each_difference_is_stated_with_or_without_a_row_of_its_own(sweep: Path) -> None:
    paragraph, table = open_study("mine", sweep.parent).publication("grpo").methods().split("\n\n")
    for name, (_, words) in CHANGES.items():
        assert words in paragraph.partition(f"{name} differs from grpo in ")[2].partition("). ")[0] + ")", name
    assert "clip range" not in paragraph.partition("own differs")[2].partition("). ")[0]
    assert "same has the same settings as grpo." in paragraph
    rows = dict(line.split(": ", 1) for line in table.splitlines())
    assert rows["KL coefficient"] == "0 for free; 0.001 for all others"
    assert "seed" not in " ".join(rows)


def test_the_table_has_the_base_model_and_a_column_for_each_benchmark(sweep: Path) -> None:
    study = open_study("mine", sweep.parent)
    table = Page(study.publication("grpo").table("md"))
    lines = read_all_metric_lines(TrialRecord(sweep / "grpo-0"))
    base = {key: value for line in lines for key, value in line.metrics.items()}["base_final/all/average_at_4"]
    assert table.rows[0] == ["Variant", "Seeds", "GSM8K", "Cold start"]
    assert table.rows[1] == ["Base model", "", *[f"{100 * base:.1f}"] * 2]
    assert "on 2 benchmarks" in table.text
    assert "The main result is that on GSM8K." in table.text
    assert "entropy" not in study.publication("grpo").methods()
    assert {"Greedy (%)", "Pass@4 (%)"} < set(Page(study.publication("grpo", details=True).table("md")).rows[0])


def test_the_defaults_of_a_custom_function_are_stated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("capped.py").write_text("def loss(batch, cap=1.28, low=0.1, top=9):\n    return -batch.logprobs\n")
    variants = {"grpo": ["algorithm=grpo"], "own": ["algorithm=grpo", "algorithm.loss=capped:loss"]}
    variants["own"] += ["algorithm.loss_params.low=0.3", "algorithm.loss_params.top=null"]
    Path("mine.yaml").write_text(json.dumps({"name": "mine", "variants": variants, "seeds": [0]}))
    with own_modules():
        planned = plan_sweep(Submission(load_spec(tmp_path / "mine.yaml"), tmp_path / "planned"))
        [defaults] = build_submission_plan(planned, RunOptions(), "")["function_defaults"].values()
        sweep = write_sweep(tmp_path / "runs", variants, 3)
    by_trial = {f"own-{seed}": defaults for seed in range(3)}
    write_checksummed_json(
        sweep / PLAN_FILE, read_checksummed_json(sweep / PLAN_FILE) | {"function_defaults": by_trial}
    )
    methods = open_study("mine", sweep.parent).publication("grpo").methods()
    assert "(capped:loss with cap = 1.28 and low = 0.3)" in methods
    assert "Clip range of the built-in loss: 0.8 to 1.2" in methods
