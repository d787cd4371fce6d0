"""`minrl sweep --rehearse` passes sound sweeps, and finds faults that would end a trial late."""

import io
import json
import sqlite3
from contextlib import closing
from textwrap import dedent
from types import SimpleNamespace

import pytest

from minrl.config.compose import compose
from minrl.core.host import HostMemory
from minrl.extras.rehearsal import process
from minrl.extras.rehearsal.less_memory import RETRY_DIVISORS, suggest_memory_savings
from minrl.extras.rehearsal.plan import group_variants_by_code_path
from minrl.extras.rehearsal.run import _describe_memory_shortage, _find_memory_failure
from minrl.extras.rehearsal.totals import extrapolate_trial_seconds
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.trial.rehearsal.job import ExhaustedMemory, classify_out_of_memory
from tests.small_model import small_settings, sums, write_model, write_rows
from tests.sweeps.broken_displays import break_estimates_and_displays

STEP = """
def step(step):
    groups = step.sample()
    responses = [each for group in groups for each in group]
    {line}
    step.assign(groups)
    step.update(groups)
"""


@pytest.fixture
def rehearse(minrl, write_spec, tmp_path):
    """Returns the exit code, the output and the report."""
    small = small_settings(write_model(tmp_path / "model"), write_rows(tmp_path / "mine.jsonl", sums(range(200))))

    def run(*settings, code="", options=("--offline",), variants=None):
        (tmp_path / "mine.py").write_text(dedent(code))
        overrides = [*small, "trainer.steps=20", *settings]
        file = write_spec(overrides=overrides, variants=variants or {"grpo": ["algorithm=grpo"]})
        exit_code, printed = minrl("sweep", str(file), "--rehearse", *options)
        assert exit_code in (0, 1), printed
        return exit_code, printed, json.loads((tmp_path / "runs" / "reports" / "small-rehearsal.json").read_text())

    return run


@pytest.fixture
def in_this_process(monkeypatch):
    """Each stage would take ten seconds to import torch and transformers."""
    from minrl.trainer.trial.rehearsal.job import RehearsalEventWriter
    from minrl.trainer.trial.rehearsal.stages import run_stage

    def run(stage, job, log):
        file = io.StringIO()
        RehearsalEventWriter(file).send_measurements(host_memory_bytes=1)
        run_stage(stage._name, job, RehearsalEventWriter(file))
        for line in file.getvalue().splitlines():
            stage._handle_event(**json.loads(line))

    monkeypatch.setattr(process._StageProcess, "run", run)


def test_variants_share_a_trial_unless_they_take_another_path(write_spec):
    variants = {name: [f"algorithm={name}"] for name in ("raft", "reinforce", "ppo", "dapo", "dpo", "cispo")}
    variants |= {"fast": ["optim.lr_scale=3"], "large": ["rollout.n=8"]}
    groups = [
        list(group)
        for group in group_variants_by_code_path(
            expand_to_trials(load_spec(write_spec(variants=variants, seeds=[0, 1])))
        )
    ]
    assert sorted(groups) == [["cispo"], ["dapo"], ["dpo"], ["fast", "reinforce", "raft"], ["large"], ["ppo"]]


@pytest.mark.parametrize(("total", "available", "is_short"), [(24, 0.8, True), (1000, 2, False), (4, 0.8, False)])
def test_a_stage_is_stopped_before_the_machine_stalls(monkeypatch, total, available, is_short):
    monkeypatch.setattr(process, "read_host_memory", lambda: HostMemory(total * 2**30, available * 2**30))
    assert process._is_host_memory_low() is is_short


def test_trials_must_fit_into_the_memory_that_ray_leaves(monkeypatch):
    monkeypatch.setattr("minrl.extras.rehearsal.run.read_host_memory", lambda: HostMemory(20 * 2**30, 2**34))

    def trial(gib, growth=0):
        return SimpleNamespace(measured={"host_memory_bytes": gib * 2**30, "host_later_growth_bytes": growth * 2**30})

    assert _find_memory_failure(trial(17.9)) is None
    assert _find_memory_failure(trial(18.1)).full_memory is ExhaustedMemory.host
    assert not _find_memory_failure(trial(2, growth=38)).out_of_memory, "smaller settings are no remedy"
    assert not list(_describe_memory_shortage([trial(4.8)], 3))
    assert "--concurrency 3" in next(_describe_memory_shortage([trial(4, growth=0.8)], 4))


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        ("OutOfMemoryError: CUDA out of memory. Tried to allocate 2 GiB", ExhaustedMemory.gpu),
        ("RuntimeError: CUDA Error: out of memory at cumem_allocator.cpp:62", ExhaustedMemory.vllm),
        ("MachineError: out of memory\nRuntimeError: DefaultCPUAllocator: can't allocate memory", ExhaustedMemory.host),
        ("MemoryError: ", ExhaustedMemory.host),
        ("ValueError: the judge is out of memory", None),
    ],
)
def test_an_error_shows_which_memory_is_full(error, expected):
    assert classify_out_of_memory(error) is expected


def test_a_retry_saves_the_memory_that_was_full():
    def retry(full_memory, *settings):
        return suggest_memory_savings(compose(["scale=paper_qwen_7b", *settings]), full_memory, RETRY_DIVISORS[-1])

    assert not retry(ExhaustedMemory.host, "engine.offload=none")
    assert retry(ExhaustedMemory.host, "engine.offload=optimizer") == {"engine.offload": "none"}
    assert retry(ExhaustedMemory.gpu, "engine.offload=none")["engine.offload"] == "optimizer"
    assert "rollout.gpu_memory_utilization" not in retry(ExhaustedMemory.gpu)
    assert list(retry(ExhaustedMemory.vllm)) == ["rollout.gpu_memory_utilization"]


def test_extrapolated_trial_time_matches_a_worked_example():
    config = compose(["rollout.prompts_per_step=100", "evaluation.problems=10", "evaluation.score_problems=5"])
    measured = {"start_s": 7, "step_s": 100, "sample_s": 36, "verify_s": 4, "score_s": 20}  # of 400 responses
    # After 0, 5, 10, 15, 20, 30, 40 and 50 steps.
    evaluations, final = 8 * (40 * 0.1 + 20 * 0.05), 30 * (2 * 32 + 1) * 0.1
    assert extrapolate_trial_seconds(config, measured, heldout=30) == pytest.approx(7 + 50 * 100 + evaluations + final)
    compiled = extrapolate_trial_seconds(config, measured | {"compile_s": 30}, heldout=30)
    assert compiled == pytest.approx(extrapolate_trial_seconds(config, measured, heldout=30) + 30)


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_a_sound_sweep_passes_and_leaves_no_trial(rehearse, minrl, tmp_path):
    code, printed, report = rehearse(options=())
    assert code == 0, printed
    assert "MLflow has all" in printed
    assert report["is_measured"]
    assert "sdpa" in report["trials"][0]["attention"]
    assert report["trials"][0]["attention"] in printed
    assert report["seconds"] > 20 * report["trials"][0]["measured"]["step_s"]
    assert report["trials"][0]["measured"]["all_wrong_share"] == 1
    assert not list((tmp_path / "runs").glob("[!m]*/**/trial.json"))
    with closing(sqlite3.connect(tmp_path / "runs" / "mlflow.db")) as store:
        assert store.execute("SELECT lifecycle_stage FROM runs").fetchall() == [("deleted",)]
        assert store.execute("SELECT value FROM tags WHERE key LIKE '%kind'").fetchall() == [("rehearsal",)]
    assert minrl("compare", "small")[0] == 2


@pytest.mark.long
def test_a_process_that_dies_is_reported(rehearse):
    code, _, report = rehearse("algorithm.step=mine:step", code=STEP.format(line="__import__('os')._exit(7)"))
    assert code == 1
    assert "exit code 7" in report["failures"][0]


@pytest.mark.long
def test_a_reward_that_hangs_on_a_tower_of_powers(rehearse):
    reward = "reward = lambda response: float(response.startswith('9**9') and eval(response) == 7)"
    code, _, report = rehearse("task.reward=mine:reward", "task.timeout_s=1", code=reward)
    assert code == 1
    assert "9**9" in report["trials"][0]["failure"]["doing"]
    assert not report["trials"][0]["failure"]["out_of_memory"]


@pytest.mark.long
@pytest.mark.usefixtures("in_this_process", "checked_here")
class TestChecks:
    @pytest.mark.parametrize(
        "settings",
        [
            "algorithm=ppo",
            "algorithm=dpo",
            "algorithm=dapo",
            "algorithm=remax",
            "model.lora_rank=2 rollout.temperature=0.7",
            "model.lora_rank=2 engine.dtype=bfloat16",
            "model.lora_rank=2 model.lora_merge=false evaluation.final_k=null",
            "rollout.refresh_every=4 algorithm.tis_clip=2 optim.schedule=cosine",
            "rollout.refresh_every=null rollout=transformers trainer.keep_state=false",
            "model.sft.steps=50 optim.optimizer=muon",
            "trainer.start_from=grpo@10",
            "resources.gpus=64",
        ],
    )
    def test_no_false_alarm(self, rehearse, settings):
        variants = {"other": settings.split()}
        if "@" in settings:
            variants["grpo"] = ["algorithm=grpo"]
        code, printed, _ = rehearse(variants=variants)
        assert code == 0, printed

    @pytest.mark.parametrize(
        ("line", "cause"),
        [
            ("[0.1, 0.2][step.number // 8]", "step 16"),
            ("1 / sum(not each.correct for each in responses)", "all responses correct"),
            ("step.state['late'] = (lambda: 0) if step.number > 12 else 0", "checkpoint"),
            ("1 / max(len(each.tokens) - 1 for each in responses)", "empty responses"),
        ],
    )
    def test_a_late_fault_of_a_step_function(self, rehearse, line, cause):
        code, _, report = rehearse("algorithm.step=mine:step", code=STEP.format(line=line))
        assert code == 1
        assert cause in report["failures"][0]

    def test_a_reward_that_fails_on_one_row_is_found_and_its_keys_stay_out_of_the_report(self, rehearse, monkeypatch):
        monkeypatch.setenv("JUDGE_TOKEN", "from-the-environment")
        reward = """
        def reward(completions, answer, login, **others):
            if "177" in answer:
                raise ValueError(f"row 177: {login} from-the-environment https://me:in-the-address@judge.example/v1")
            return [0.0] * len(completions)
        """
        code, printed, report = rehearse(
            "task.reward=mine:reward", "task.reward_params.login=in-a-setting", code=reward
        )
        assert code == 1
        assert "row 177" in printed
        assert "ValueError" in report["failures"][0]
        for secret in ("row 177", "from-the-environment", "in-the-address", "in-a-setting"):
            assert secret not in json.dumps(report)

    def test_partial_credit_needs_a_threshold_for_a_filter(self, rehearse):
        reward = "def reward(completions):\n    return [index % 3 / 2 for index in range(len(completions))]"
        raft = {"raft": ["algorithm=raft"]}
        code, printed, report = rehearse("task.reward=mine:reward", code=reward, variants=raft)
        assert (code, report["trials"][0]["checks"]) == (1, {})
        assert "task.correct_from" in printed
        code, printed, _ = rehearse("task.reward=mine:reward", "task.correct_from=1", code=reward, variants=raft)
        assert (code, printed.count("completions = ")) == (0, 1), printed

    def test_settings_that_fit_are_tried_before_they_are_named(self, rehearse, monkeypatch):
        import torch

        from minrl.trainer.engines.torch_engine import TorchEngine

        build = TorchEngine.__init__

        def with_little_memory(engine, policy, reference, config, *others):
            if config.micro_batch_tokens > 1000:
                raise torch.OutOfMemoryError
            build(engine, policy, reference, config, *others)

        monkeypatch.setattr(TorchEngine, "__init__", with_little_memory)
        code, _, report = rehearse()
        assert code == 1
        assert "engine.micro_batch_tokens=512" in report["failures"][0]

    @pytest.mark.parametrize(("is_forward", "cause"), [(True, "log-probabilities differ"), (False, "gradient differs")])
    def test_a_wrong_kernel(self, rehearse, monkeypatch, is_forward, cause):
        import torch

        attend = torch.nn.functional.scaled_dot_product_attention

        def wrong(*arguments, **options):
            result = attend(*arguments, **options)
            return 2 * result if is_forward else 2 * result - result.detach()

        monkeypatch.setattr(torch.nn.functional, "scaled_dot_product_attention", wrong)
        monkeypatch.setattr("minrl.trainer.models.tree_attention.scaled_dot_product_attention", wrong)
        code, printed, report = rehearse("rollout=transformers")
        assert code == 1, printed
        assert cause in report["failures"][0]

    def test_no_setting_is_advised_if_none_has_passed(self, rehearse):
        code, _, report = rehearse("algorithm.step=mine:step", code=STEP.format(line="raise MemoryError"))
        [trial] = report["trials"]
        assert (code, trial["failure"]["full_memory"], trial["fits_with"]) == (1, "host", None)
        assert "=" not in report["failures"][0].replace(trial["fails_with"], "")

    def test_a_reward_that_leaks_and_a_tool_that_is_never_called(self, rehearse, tmp_path):
        write_model(tmp_path / "model", positions=512)
        own = '''
        kept = []

        def reward(completions, **others):
            kept.append(b"x" * 5_000_000)
            return [0.0] * len(completions)

        def unused_tool() -> str:
            """Returns nothing."""
        '''
        code, printed, report = rehearse(
            "task.reward=mine:reward", "task.tools=mine:unused_tool", "task.max_turns=2", code=own
        )
        assert code == 0, printed
        measured = report["trials"][0]["measured"]
        assert measured["host_step_growth_bytes"] == pytest.approx(5e6, rel=0.3)
        assert measured["uncalled_tools"] == 1
        assert "unused_tool" in printed

    def test_it_passes_without_estimates_and_displays(self, rehearse, monkeypatch):
        break_estimates_and_displays(monkeypatch)
        code, printed, report = rehearse()
        assert (code, printed.count("ZeroDivisionError")) == (0, 1), printed
        assert any("disk" in line for line in report["not_checked"])

    def test_the_disk_space_counts_a_state_that_grows(self, rehearse):
        line = "step.state[step.number] = __import__('torch').zeros(250_000)"
        code, printed, report = rehearse(
            "algorithm.step=mine:step", "trainer.checkpoint_every=5", code=STEP.format(line=line)
        )
        assert code == 0, printed
        assert report["disk_bytes"] > 2 * 20 * 1_000_000

    def test_a_final_evaluation_that_needs_more_memory_than_a_step(self, rehearse, monkeypatch):
        from minrl.trainer.sampling.decoding.scheduler import DecodeScheduler

        build = DecodeScheduler.__init__

        def with_little_memory(decoding, network, ends, at_once, *others, **options):
            if at_once > 1000:
                raise MemoryError
            build(decoding, network, ends, at_once, *others, **options)

        monkeypatch.setattr(DecodeScheduler, "__init__", with_little_memory)
        code, _, report = rehearse("evaluation.final_k=64")
        assert code == 1
        assert "rollout.max_tokens_in_flight=32768" in report["failures"][0]

    def test_a_disk_that_is_too_small_for_the_whole_sweep(self, rehearse):
        code, _, report = rehearse("trainer.steps=2000000000", "trainer.keep_policy_every=1")
        assert code == 1
        assert "disk" in report["failures"][0]
