"""Sweeps with Ray Tune, vLLM, DeepSpeed and MLflow."""

import pytest

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.records.directory import TrialRecord
from minrl.records.log import LOG_FILE
from minrl.records.reevaluation import select_results
from minrl.records.tracking.store import connect_to_mlflow
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.vllm_on_cpu import FEW_TOKENS

pytestmark = [
    pytest.mark.vllm,
    pytest.mark.long,
    pytest.mark.timeout(600),
]


SMALL = [*FEW_TOKENS, "rollout=vllm", "model.hidden_size=32", "model.num_heads=1", "optim.lr=1e-2"]
# The base model solves nothing, and these variants have a gradient even so.
VARIANTS = {"plain": ["algorithm=reinforce"], "entropy": ["algorithm=reinforce", "algorithm.entropy_coeff=0.1"]}


@pytest.mark.deepspeed
@pytest.mark.usefixtures("store_of_runs")
@pytest.mark.parametrize(
    ("settings", "rounding"),
    [
        pytest.param(["model.lora_rank=4", "engine.dtype=bfloat16"], 2e-2, id="lora"),
        pytest.param(["engine.ranks=2", "engine.zero_stage=3", "resources.cpus=1"], 1e-5, id="two ranks"),
    ],
)
def test_two_variants_train_and_reach_mlflow(settings, rounding, tmp_path, write_spec, minrl_process, second_long):
    spec = write_spec(overrides=[*second_long, *SMALL, "engine=deepspeed", *settings], variants=VARIANTS)
    code, output = minrl_process("sweep", str(spec))
    assert code == 0, output
    rows = read_ledger(tmp_path / "runs" / "small")
    assert [(row.state, row.crash_count) for row in rows] == [(TrialState.done, 0)] * 2
    one, other = ([line.metrics for line in TrialRecord(row.path).metric_lines()] for row in rows)
    assert one[1][keys.ROLLOUT_ENTROPY] == other[1][keys.ROLLOUT_ENTROPY], "both sampled from the base, in step 1"
    assert one[2][keys.ROLLOUT_ENTROPY] != other[2][keys.ROLLOUT_ENTROPY]

    client = connect_to_mlflow(default_tracking_uri(tmp_path / "runs"))
    runs = client.search_runs([experiment.experiment_id for experiment in client.search_experiments()])
    trials = [run.info for run in runs if keys.SYNC_LOGPROB_DIFF_MEAN in run.data.metrics]
    assert [trial.status for trial in trials] == ["FINISHED"] * 2
    for trial in trials:
        differences = client.get_metric_history(trial.run_id, keys.SYNC_LOGPROB_DIFF_MEAN)
        assert sorted(point.step for point in differences) == [1, 2]
        assert max(point.value for point in differences) < rounding


COUNTS_ENGINES = """
import gc
from minrl.trainer.loop import default_step

def method(step):
    default_step(step)
    step.log(models=sum(type(each).__name__ == "Qwen2MLP" for each in gc.get_objects()))
"""


@pytest.mark.parametrize("command", ["sweep", pytest.param("work", marks=pytest.mark.release)])
def test_no_step_runs_next_to_the_models_of_a_trunk(command, tmp_path, write_spec, minrl_process, second_long):
    (tmp_path / "census.py").write_text(COUNTS_ENGINES)
    step = "algorithm.step=census:method"
    variants = {"early": [step], "late": [step, "optim.lr_scale=2", "trainer.start_from=early@1"]}
    spec = write_spec(overrides=[*second_long, *SMALL, "evaluation.every=1"], variants=variants, seeds=[0])
    code, output = minrl_process(command, str(spec), "--offline")
    assert code == 0, output
    rows = read_ledger(tmp_path / "runs" / "small")
    assert [(row.state, row.crash_count) for row in rows] == [(TrialState.done, 0)] * 2
    for row in rows:
        trunk, own = (line.metrics["method/models"] for line in TrialRecord(row.path).metric_lines()[1:3])
        assert own == trunk


LOGS_KEY = """
from minrl.trainer.loop import default_step

def method(step):
    default_step(step)
    from vllm.compilation.caching import aot_compile_hash_factors

    engine = step._components.sampler.sampler.backend._engine
    with engine._isolation():
        print("key of compiled code:", *aot_compile_hash_factors(engine._llm.llm_engine.vllm_config), flush=True)
"""


@pytest.mark.parametrize(
    "settings",
    [
        pytest.param([], id="full", marks=pytest.mark.release),
        pytest.param(["model.lora_rank=4", "engine.dtype=bfloat16"], id="lora"),
    ],
)
def test_a_trial_starts_one_engine_for_all_its_evaluations(settings, tmp_path, write_spec, minrl_process, second_long):
    """The seeds have base models of their own, and the variants other limits. Their compiled code is still the same."""
    (tmp_path / "keys.py").write_text(LOGS_KEY)
    for name in ("first", "second"):
        (tmp_path / f"{name}.csv").write_text(f"question,answer\n{len(name)}00+1=,7\n{len(name)}00+22=,8\n")
    reading = ["task.params.chat=false", "task.params.instruction=''"]
    evaluations = {
        "first": ["task.params.eval.first=first.csv", *reading],
        "second": ["task.params.eval.second=second.csv", "evaluation.max_response_length=9", *reading],
    }
    final = [
        "evaluation.final_k=2",
        "evaluation.average_power=4",
        "evaluation.max_response_length=6",
        "algorithm.step=keys:method",
    ]
    variants = {"short": ["algorithm=reinforce"], "long": ["algorithm=reinforce", "rollout.max_response_length=7"]}
    overrides = [*second_long, *SMALL, *final, *settings]
    spec = write_spec(overrides=overrides, variants=variants, seeds=[0], evaluations=evaluations)
    code, output = minrl_process("sweep", str(spec), "--offline")
    assert code == 0, output
    sweep = tmp_path / "runs" / "small"
    logs = [(row.path / LOG_FILE).read_text() for row in read_ledger(sweep)]
    assert [log.count("started vLLM") for log in logs] == [1, 1]
    assert len({line for log in logs for line in log.splitlines() if line.startswith("key of compiled code")}) == 1
    for row in read_ledger(sweep):
        assert len(select_results(TrialRecord(row.path))) == 3
