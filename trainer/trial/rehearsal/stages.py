"""The three stages of a trial's rehearsal. Each runs in a new process, as a resumed trial would.

1. `run_start_stage` takes the first step at its real size, and stops with a checkpoint.
2. `run_resume_stage` takes one more step, and ends the trial. Then it tries rare and late cases (`edge_cases`).
3. `run_reload_stage` loads the saved model, and compares it with the engine (`saved_weights`, `float32_check`).

The first two use `trainer.trial.run`, like any trial. Only the evaluations and the later batches are smaller.
"""

import pickle
import shutil
import sys
import threading
import time
import traceback
from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import cast

from minrl.config import is_pretrained
from minrl.config.device import runs_on_gpu
from minrl.core import keys
from minrl.core.errors import ConfigError, DivergedError, MachineError
from minrl.core.file_sizes import measure_size
from minrl.core.guessed_verdicts import has_guessed_verdicts
from minrl.core.rollout import Group, Rollout
from minrl.core.values import join_truncated
from minrl.records.directory import AVERAGED_POLICY_DIR, LifecycleState, TrialRecord, TrialStatus
from minrl.records.owner import lock_trial_dir
from minrl.trainer.custom_code.isolation import reset_custom_modules
from minrl.trainer.custom_code.loading import add_code_folders_to_sys_path
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.custom_code.tools import load_tool_schemas
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.engines.distributed.launch import exit_when_parent_dies
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial import memory
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.callbacks import TrialCallback
from minrl.trainer.trial.determinism_check import weights_digest
from minrl.trainer.trial.rehearsal.adapter_check import compare_large_adapter
from minrl.trainer.trial.rehearsal.edge_cases import EdgeCaseRunner, with_small_batch
from minrl.trainer.trial.rehearsal.fake_samplers import force_mixed_verdicts
from minrl.trainer.trial.rehearsal.float32_check import compare_with_float32
from minrl.trainer.trial.rehearsal.fused_check import compare_fused_with_unfused, has_fused_layers
from minrl.trainer.trial.rehearsal.job import (
    ExhaustedMemory,
    RehearsalError,
    RehearsalEventWriter,
    RehearsalJob,
    classify_out_of_memory,
)
from minrl.trainer.trial.rehearsal.meters import CompileTimeMeter, list_called_tools
from minrl.trainer.trial.rehearsal.probe import ProbedEngine, describe_attention, probe_engine
from minrl.trainer.trial.rehearsal.probe_batch import build_probe_batch
from minrl.trainer.trial.rehearsal.saved_weights import WeightChecksums, check_saved_weights, checksum_engine_weights
from minrl.trainer.trial.run import run_locked_trial
from minrl.trainer.trial.state import RunningTrial, TrialSetup

EVAL_PROBLEMS, EVAL_RESPONSES = 2, 2  # problems of an evaluation, and responses to each
# What one process leaves for the next.
DIGEST_FILE, CALLED_TOOLS_FILE, CHECKSUMS_FILE, PROBE_FILE = (
    "weights.sha256",
    "tools.txt",
    "checksums.pickle",
    "probe.pickle",
)
SAVING_PHASE = "saving and evaluating"  # the beginning of a trial's last phase
FIRST_STEP_METRICS = {
    "response_tokens": keys.RESPONSE_LENGTH_MEAN,
    "cut_off_share": keys.RESPONSE_LENGTH_CLIP_RATIO,
}
FIRST_STEP_VERDICTS = {"all_wrong_share": keys.GROUP_ALL_WRONG, "accuracy": keys.REWARD_ACCURACY}


def run_start_stage(job: RehearsalJob, events: RehearsalEventWriter) -> None:
    trial = _RehearsalTrial(job, events, is_small=job.is_shrunk)
    with closing(trial.statuses) as statuses:
        with events.check("start: load the data and the model, evaluate, take the first step"):
            _share_toy_base(job, events)
            trial.run_until(job.pause)
            _report_first_step(job, events, trial.compilation)
            (job.folder / CALLED_TOOLS_FILE).write_text("\n".join(trial.called_tools))
        with events.check("stop with a checkpoint"):
            (job.folder / DIGEST_FILE).write_text(weights_digest(trial.components))
            statuses.close()
            events.send_measurements(checkpoint_bytes=measure_size([job.trial_path / "checkpoints"]))


def run_resume_stage(job: RehearsalJob, events: RehearsalEventWriter) -> None:
    trial = _RehearsalTrial(job, events, is_small=True)
    if job.config.rollout.refresh_every is not None:  # offline training has no checkpoint before its end
        trial.expected_weights = (job.folder / DIGEST_FILE).read_text()
    with closing(trial.statuses):
        with events.check("resume in a new process, take a step, save the model, evaluate it"):
            trial.run_until(job.config.trainer.steps)
            events.send_measurements(policy_bytes=measure_size([job.trial_path / "policy"]))
            checksums = {"policy": trial.last_weights}
            if (job.trial_path / AVERAGED_POLICY_DIR).is_dir():
                checksums[AVERAGED_POLICY_DIR] = checksum_engine_weights(trial.components.engine, job.config)
            (job.folder / CHECKSUMS_FILE).write_bytes(pickle.dumps(checksums))
        for line in TrialRecord(job.trial_path).environment().get("code_warnings", ()):
            events.send("warning", line)
        components = trial.components
        _report_uncalled_tools(
            components, trial.called_tools | set((job.folder / CALLED_TOOLS_FILE).read_text().split()), events
        )
        with events.check("record a gradient for the comparison with float32"):
            problems = sorted(components.order.batch(1), key=lambda problem: len(problem.prompt))[:2]
            samples = [rollout for group in components.sampler.sample(problems, 2, 0) for rollout in group]
            close_episodes(rollout.episode for rollout in samples)
            _write_probe(job, components, samples)
        if job.config.model.lora_rank and job.config.rollout.traits.reserves_memory:
            with events.check("vLLM samples with a new, large adapter"):
                _check_sampler_adapter(components, samples[0].prompt_ids, events)
        with events.check("update on the longest sequences"):
            edge_cases = EdgeCaseRunner(job, components, _base_model_path(job), samples, events)
            edge_cases.update_on_longest()
        with events.check("sample the longest sequences next to the optimizer's state"):
            edge_cases.sample_longest()
            edge_cases.sample_largest_batch()
        with events.check("each variant on mixed, all-wrong, all-correct and empty responses"):
            edge_cases.train_on_rare_batches()
        with events.check("grade odd responses, and responses to each problem"):
            edge_cases.grade_test_responses()
            edge_cases.grade_power_towers()
        if has_custom_code(job.config):
            with events.check("custom code up to the last step, and a checkpoint there"):
                edge_cases.run_remaining_steps()
                events.send_measurements(checkpoint_bytes=measure_size([edge_cases.save_last_checkpoint()]))
        _report_gpu_memory(job, events)


def run_reload_stage(job: RehearsalJob, events: RehearsalEventWriter) -> None:
    with events.check("the saved weights equal the engine's"):
        for name, checksums in pickle.loads((job.folder / CHECKSUMS_FILE).read_bytes()).items():
            load_tokenizer(job.trial_path / name, job.config.model.template_arguments)
            check_saved_weights(checksums, job.trial_path / name, _base_model_path(job))
    with events.check("load the saved model, and compare the engine with plain float32"):
        policy = job.trial_path / AVERAGED_POLICY_DIR  # the engine ends with these weights, if there are any
        if not policy.is_dir():
            policy = job.trial_path / "policy"
        comparison = compare_with_float32(
            pickle.loads((job.folder / PROBE_FILE).read_bytes()), policy, _base_model_path(job), job.config
        )
        comparison.check()
        events.send_measurements(**comparison.measurements())
        if unchecked := comparison.list_unchecked():
            events.send(
                "not_checked", f"the gradient of {join_truncated(unchecked, 2)}, where rounding hides large errors"
            )
    if job.config.engine.fused and has_fused_layers(_base_model_path(job)):
        with events.check("compare the fused operations with the plain ones"):
            layer = compare_fused_with_unfused(job.config, _base_model_path(job))
            events.send_measurements(fused_gradient_difference=layer.gradient_difference, fused_speed=layer.speed)


class _RehearsalTrial(TrialCallback):
    """Runs a real trial, and exposes its components. With `is_small`, steps take few problems with mixed verdicts."""

    def __init__(self, job: RehearsalJob, events: RehearsalEventWriter, is_small: bool) -> None:
        self._job = job
        self._events = events
        self._is_small = is_small
        self.components: TrialComponents  # at their real size
        self.expected_weights: str | None = None
        self.last_weights: WeightChecksums | None = None  # before the averaged weights replace them
        self.called_tools: set[str] = set()
        self.compilation = CompileTimeMeter()
        self.statuses = self._run()

    def run_until(self, step: int) -> None:
        for status in self.statuses:
            if status.state is LifecycleState.diverged:
                raise DivergedError(status.reason)
            if status.step == 0 and (report := TrialRecord(self._job.trial_path).read_reward_report()):
                self._events.send("rewards", report)
            if status.step >= step:
                return

    def _run(self) -> Generator[TrialStatus]:
        job = self._job
        self._started_at = time.monotonic()
        bases_dir = job.folder / ".bases"
        setup = TrialSetup(job.config, job.identity, job.trial_path, bases_dir, job.tracking, on_phase=self._on_phase)
        with lock_trial_dir(job.trial_path):
            yield from run_locked_trial(setup, callbacks=[self])

    def on_load(self, trial: RunningTrial) -> None:
        components = self.components = trial.components
        self._events.send_measurements(start_s=time.monotonic() - self._started_at)
        self._events.send("attention", describe_attention(cast("ProbedEngine", components.engine).policy))
        self.compilation = CompileTimeMeter()  # `start_s` includes what was compiled so far
        real = components.config.evaluation
        evaluation = replace(
            real,
            problems=min(real.problems, EVAL_PROBLEMS),
            k=min(real.k, EVAL_RESPONSES),
            final_problems=min(real.final_problems or EVAL_PROBLEMS, EVAL_PROBLEMS),
            final_k=None if real.final_k is None else min(real.final_k, EVAL_RESPONSES),
        )
        if has_custom_code(components.config):  # an advantage function also gets the groups of evaluations
            evaluation = replace(evaluation, k=real.k)
        components = replace(components, config=replace(components.config, evaluation=evaluation))
        trial.components = replace(
            with_small_batch(components) if self._is_small else components, regrade=self._on_groups
        )

    def _on_groups(self, groups: list[Group]) -> list[Group]:
        self.called_tools |= list_called_tools(groups)
        return force_mixed_verdicts(groups) if self._is_small else groups

    def _on_phase(self, step: int, phase: str) -> None:
        self._events.send("doing", f"step {step}: {phase}" if step else phase)
        self.compilation.begin_phase(phase)
        if phase.startswith(SAVING_PHASE):
            self.last_weights = checksum_engine_weights(self.components.engine, self._job.config)
        if step and self.expected_weights is not None:
            if step <= self._job.pause:
                raise RehearsalError("the trial began again, because its checkpoint cannot be read")
            if weights_digest(self.components) != self.expected_weights:
                raise RehearsalError("the resumed trial has other weights than the one that wrote the checkpoint")
            self.expected_weights = None


def _write_probe(job: RehearsalJob, components: TrialComponents, samples: Sequence[Rollout]) -> None:
    assert isinstance(components.sampler, EpisodeSampler)
    kl_loss_coef = max(variant.algorithm.kl_loss_coef for variant in job.variants.values())
    config = replace(components.config, algorithm=replace(components.config.algorithm, kl_loss_coef=kl_loss_coef))
    batch = build_probe_batch(samples, components.sampler.rules.eos_ids[0], config)
    probe = probe_engine(cast("ProbedEngine", components.engine), components.config, batch)
    (job.folder / PROBE_FILE).write_bytes(pickle.dumps(probe))


def _check_sampler_adapter(components: TrialComponents, prompt: tuple[int, ...], events: RehearsalEventWriter) -> None:
    assert isinstance(components.sampler, EpisodeSampler)
    ranks = compare_large_adapter(
        cast("ProbedEngine", components.engine), components.sampler.sampler, components.config, prompt
    )
    events.send_measurements(
        adapter_logprob_difference=max(rank.difference for rank in ranks),
        adapter_logprob_effect=min(rank.effect for rank in ranks),
    )
    for rank in ranks:
        rank.check()
    if not all(rank.is_conclusive for rank in ranks):
        events.send("not_checked", "whether vLLM uses the adapter, because rounding hides its effect on this model")


def _report_uncalled_tools(components: TrialComponents, called: set[str], events: RehearsalEventWriter) -> None:
    """Warns of tools that no step has called. Only the warning names them, and its text stays out of the report."""
    offered = [
        schema.get("function", schema)["name"] for schema in load_tool_schemas(components.task, components.config.task)
    ]
    if uncalled := [name for name in offered if name not in called]:
        events.send_measurements(uncalled_tools=len(uncalled))
        events.send("warning", f"no training step called these tools, so they were not tested: {', '.join(uncalled)}")


def _base_model_path(job: RehearsalJob) -> Path:
    return ensure_base_model(job.config, job.folder / ".bases")


def _share_toy_base(job: RehearsalJob, events: RehearsalEventWriter) -> None:
    """Takes the real toy base model from the runs folder, or trains it there, because the sweep needs it, too."""
    if is_pretrained(job.config.model) or job.is_shrunk:
        return
    events.send("doing", "training the base model")
    reset_custom_modules(job.config)
    base = ensure_base_model(job.config, job.runs_dir / ".bases")
    shutil.copytree(base, job.folder / ".bases" / base.name)


def _report_first_step(job: RehearsalJob, events: RehearsalEventWriter, compilation: CompileTimeMeter) -> None:
    """Reports the metrics, times and GPU memory of the first step.

    With `rollout.refresh_every`, the first step samples for the next, too. So times are means over both.
    """
    _report_gpu_memory(job, events)
    if job.is_shrunk:
        if job.config.task.reward:
            events.send("not_checked", "the values that the rewards give to the real model's responses")
        return
    steps = job.config.trainer.steps - job.pause
    lines = [line.metrics for line in TrialRecord(job.trial_path).metric_lines()][-steps:]
    reported = FIRST_STEP_METRICS if has_guessed_verdicts(lines[0]) else FIRST_STEP_METRICS | FIRST_STEP_VERDICTS
    events.send_measurements(**{name: lines[0][key] for name, key in reported.items() if key in lines[0]})
    compilation.begin_phase("stopping")
    events.send_measurements(compile_s=sum(compilation.seconds.values()))
    for phase in ("step", "sample", "verify", "score"):
        seconds = sum(line.get(keys.timing_key(phase), 0.0) for line in lines) - compilation.seconds_in(phase)
        events.send_measurements(**{f"{phase}_s": max(0.0, seconds) / steps})


def _report_gpu_memory(job: RehearsalJob, events: RehearsalEventWriter) -> None:
    if runs_on_gpu(job.config):
        events.send_measurements(gpu_memory_bytes=memory.measure_peak_memory(job.config)[keys.PERF_PEAK_MEMORY] * 2**30)


def _error_to_dict(error: BaseException) -> dict[str, object]:
    """The error for the report. It names the places in the code without their text, which might hold a key."""
    causes = [error]
    while (cause := causes[-1].__cause__ or causes[-1].__context__) is not None and cause not in causes:
        causes.append(cause)
    is_minrl_error = isinstance(error, ConfigError | MachineError | RehearsalError | DivergedError)
    frames = traceback.extract_tb(causes[-1].__traceback__)
    message = str(error) if is_minrl_error else f"{type(error).__name__}: {error}"
    if isinstance(causes[-1], OSError) and str(causes[-1]) not in message:  # torch hides why it could not write
        message += f" ({causes[-1]})"
    elif frames and not is_minrl_error:
        message += f" ({Path(frames[-1].filename).name}, line {frames[-1].lineno})"
    full_memory = classify_out_of_memory("\n".join(f"{type(cause).__name__}: {cause}" for cause in causes))
    if full_memory is ExhaustedMemory.gpu and any("vllm" in Path(frame.filename).parts for frame in frames):
        full_memory = ExhaustedMemory.vllm
    return {
        "message": message,
        "type": None if isinstance(error, RehearsalError) else " from ".join(type(cause).__name__ for cause in causes),
        "places": [f"{'/'.join(Path(frame.filename).parts[-3:])}:{frame.lineno} in {frame.name}" for frame in frames],
        "full_memory": full_memory,
    }


def run_stage(stage: str, job: RehearsalJob, events: RehearsalEventWriter) -> None:
    """Runs start, resume or reload. An error becomes an event."""
    add_code_folders_to_sys_path()
    try:
        {"start": run_start_stage, "resume": run_resume_stage, "reload": run_reload_stage}[stage](job, events)
    except (Exception, SystemExit) as error:
        traceback.print_exc()
        events.send("error", _error_to_dict(error))
    events.send("end", None)


def main(stage: str, events_file: str, parent: str) -> None:
    """Reads the job from the standard input. The process ends with its parent."""
    threading.Thread(target=exit_when_parent_dies, args=(int(parent),), daemon=True).start()
    with open(events_file, "a") as file:  # it stays open, because the error may be that no more files can be opened
        run_stage(stage, pickle.load(sys.stdin.buffer), RehearsalEventWriter(file))


if __name__ == "__main__":
    main(*sys.argv[1:])
