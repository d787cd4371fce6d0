"""Counts the operations of a training step in the real engine, and divides them by those that the formula needs.

    python -m benchmarks.work [--setups torch deepspeed] [--scales paper_small one_gpu] [--set KEY=VALUE]

The scales have their own settings, with a smaller model and shorter responses. benchmarks/studies/work.md has the
needed work and the results. Operations are those of the linear layers.
torch counts them in the engine, on every rank. For the sampler they follow from the sampled tokens.
"""

import argparse
import math
import random
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, cast

import torch
from torch.utils.flop_counter import FlopCounterMode
from transformers import AutoModelForCausalLM

from minrl.config import ModelConfig, TrialConfig
from minrl.config.choices import Dtype, EngineBackend, Ratio, Rejected
from minrl.config.compose import compose
from minrl.config.required_passes import count_scored_problems
from minrl.core.rollout import Group, Problem, Rollout, Scores, Scoring, Verdict
from minrl.sweeps.file.changes import SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.algorithm.mini_batches import MiniBatch
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.engines.deepspeed_shard import DeepSpeedShard
from minrl.trainer.engines.distributed.launch import LocalLauncher, read_rank_config
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.loop import train_step
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import build_hf_config
from minrl.trainer.models.cpu_kernels import use_fast_cpu_kernels
from minrl.trainer.models.lora import load_training_models
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.build import build_components, close_components
from minrl.trainer.trial.forecast.fitting import with_settings
from minrl.trainer.trial.forecast.recomputation import fit_to_planned_gpu
from minrl.trainer.trial.forecast.scenarios import LOG_LENGTH_STD, NUMINA_MEDIANS, PROMPT_TOKENS
from minrl.trainer.trial.forecast.shapes import read_decoder_shape
from minrl.trainer.trial.rank_worker import run_worker_rank

SETTINGS = (
    "model.hidden_size=64",
    "model.intermediate_size=256",
    "model.num_layers=1",
    "model.num_heads=2",
    "model.num_kv_heads=2",
    "model.base.skill_steps=1",
    "model.base.habit_steps=1",
    "model.base.lr=1e-6",  # an untrained model writes responses of all lengths
    "rollout=transformers",  # like vLLM, it returns no scores that the engine could reuse
    "rollout.prompts_per_step=128",
    "rollout.max_response_length=48",
    "trainer.updates_per_step=2",
    "optim.lr=1e-6",
    "engine.micro_batch_tokens=1024",
)
SETUPS = {"torch": (), "deepspeed": ("engine=deepspeed", "engine.ranks=2", "engine.zero_stage=3")}
METHODS = {
    "GRPO": ("algorithm=grpo",),
    "GRPO, one update, no KL": ("algorithm=grpo", "algorithm.kl_loss_coef=0", "trainer.updates_per_step=1"),
    "Reinforce": ("algorithm=reinforce",),
    "Reinforce-Rej": ("algorithm=reinforce_rej",),
    "RAFT": ("algorithm=raft",),
    "RAFT++": ("algorithm=raftpp",),
    "DAPO": ("algorithm=dapo",),
}
GPU_SCALES = ("paper_qwen_7b", "paper_llama_3b", "paper_qwen_1_5b", "paper_24gb", "paper_small", "one_gpu")
SAVINGS = ("rollout.score_problems=8", "rollout.resample_ahead=true")  # one problem in 16, as at the paper's scales
SCORE_ALL = "rollout.score_problems=null"
STEPS = 3  # the first is not counted, because dynamic sampling knows no pass rate yet
WIDTH_DIVISOR, LENGTH_DIVISOR = 32, 32  # of a scale. Layers, head and adapters keep their shares of the operations
PROBLEMS, LAYERS = 64, 4  # of a shrunk scale


def with_random_verdicts(groups: list[Group]) -> list[Group]:
    """Half of the responses are correct, and half of the groups of four are mixed."""
    graded = []
    for group in groups:
        rng = random.Random(group.problem.id)
        chance = rng.betavariate(0.6, 0.6)
        verdicts = tuple(Verdict.correct if rng.random() < chance else Verdict.wrong for _ in group.rollouts)
        graded.append(replace(group, verdicts=verdicts))
    return graded


def count_forward_flops(rollouts: Iterable[Rollout], config: TrialConfig) -> int:
    """The FLOPs of one forward pass. A prompt counts once for its responses, and the last token predicts nothing."""
    rollouts = list(rollouts)
    prompts = sum(map(len, {rollout.prompt_ids for rollout in rollouts}))
    predicted = sum(len(rollout.response_ids) for rollout in rollouts)
    shape = read_decoder_shape(config.model)
    body = shape.body_parameters + shape.adapter_parameters(config.model.lora_rank)
    return 2 * (body * (prompts + predicted - len(rollouts)) + shape.head_parameters * predicted)


def min_update_flops(batches: Sequence[MiniBatch], config: TrialConfig) -> int:
    """The FLOPs that the updates need.

    Each response with a gradient needs forward, backward, the reference for KL, and the old policy for ratios.
    """
    algorithm = config.algorithm
    total = 0
    for number, mini in enumerate(batches):
        trained_rollouts = [sample.rollout for sample in mini.samples if sample.advantage or algorithm.kl_loss_coef]
        policy = count_forward_flops(trained_rollouts, config)
        base = count_forward_flops(trained_rollouts, with_settings(config, {"model.lora_rank": 0}))
        weight_gradients = policy - base if config.model.lora_rank else policy
        total += 2 * policy + weight_gradients
        if algorithm.kl_loss_coef:
            total += base
        if number > 0 and algorithm.ratio is not Ratio.none:
            total += policy
    return total


def min_sampling_flops(groups: Sequence[Group], config: TrialConfig) -> int:
    """The FLOPs needed to sample the batch. Dynamic sampling needs all groups up to the one that fills it."""
    size = config.rollout.prompts_per_step
    if config.algorithm.rejected is Rejected.resample:
        size = [index for index, group in enumerate(groups) if group.mixed][size - 1] + 1
    return count_forward_flops((rollout for group in groups[:size] for rollout in group.rollouts), config)


class FlopMeter:
    """Counts the operations of an engine's methods in this process."""

    def __init__(self) -> None:
        self._operations = 0

    def watch(self, owner: Any) -> None:
        for name in ("score", "update"):
            setattr(owner, name, self._counting()(getattr(owner, name)))

    @contextmanager
    def _counting(self) -> Iterator[None]:
        counter = FlopCounterMode(display=False)
        counter.mod_tracker = cast(Any, _NullModuleTracker())
        with counter:
            yield
        by_operator = counter.get_flop_counts().get("Global", {})
        self._operations += sum(by_operator.get(op, 0) for op in (torch.ops.aten.mm, torch.ops.aten.addmm))

    def take(self) -> int:
        operations, self._operations = self._operations, 0
        return operations


class _NullModuleTracker:
    """Replaces torch's module tracker, whose hooks disturb those of ZeRO-3."""

    parents = frozenset(["Global"])

    def __enter__(self) -> None: ...

    def __exit__(self, *error: object) -> None: ...


class _MeteredLauncher(LocalLauncher):
    module = "benchmarks.work"


def attach_meter_to_shards() -> None:
    meter = FlopMeter()
    meter.watch(DeepSpeedShard)
    cast(Any, DeepSpeedShard).meter = meter


@dataclass
class FlopTotals:
    spent: int = 0
    needed: int = 0
    calls: int = 0


def count_step_flops(
    components: TrialComponents, config: TrialConfig, meter: FlopMeter, steps: int = STEPS
) -> FlopTotals:
    """The totals of `steps` steps with the settings of `config`. Of several steps, the first does not count."""
    calls: list[list[Group]] = []
    batches: list[MiniBatch] = []
    engine = cast(Any, components.engine)
    update = engine.update

    def regrade(groups: list[Group]) -> list[Group]:
        calls.append(with_random_verdicts(groups))
        return calls[-1]

    def recording_update(mini: MiniBatch, *others: Any) -> Any:
        batches.append(mini)
        return update(mini, *others)

    engine.update = recording_update
    totals, progress = FlopTotals(), TrialProgress()
    for number in range(1, steps + 1):
        calls.clear()
        batches.clear()
        train_step(number, replace(components, config=config, regrade=regrade), progress, lambda phase: None)
        in_engine = meter.take() if config.engine.ranks == 1 else sum(engine._controller.call("shard.meter.take"))
        groups = [group for call in calls for group in call]
        if number > 1 or steps == 1:
            totals.spent += in_engine + count_forward_flops(
                (rollout for group in groups for rollout in group.rollouts), config
            )
            totals.needed += min_update_flops(batches, config) + min_sampling_flops(groups, config)
            totals.calls += len(calls)
    engine.update = update
    return totals


def print_setup_flop_ratios(setup: str, bases: Path) -> None:
    settings = [*SETTINGS, *SETUPS[setup]]
    config = compose(settings)
    components = build_components(config, ensure_base_model(config, bases), _MeteredLauncher())
    meter = FlopMeter()
    if config.engine.ranks == 1:
        meter.watch(components.engine)
    print(f"\n| {setup} | Scoring all | With the savings | Calls of the sampler |\n|---|---|---|---|")
    try:
        for name, overrides in METHODS.items():
            plain = count_step_flops(components, compose([*settings, *overrides, SCORE_ALL]), meter)
            saving = count_step_flops(components, compose([*settings, *overrides, *SAVINGS]), meter)
            ratios = " | ".join(f"{totals.spent / totals.needed:.2f}" for totals in (plain, saving))
            calls = " and ".join(f"{totals.calls / (STEPS - 1):g}" for totals in (plain, saving))
            print(f"| {name} | {ratios} | {calls} |", flush=True)
    finally:
        close_components(components)


class _WithoutModels:
    """A task, sampler and engine that take almost no time. Responses have 731 tokens on average."""

    def __init__(self) -> None:
        self._tokens = tuple(range(3072))

    def sample(self, problems: Sequence[Problem], n: int, seed: int, how: object = None) -> list[list[Rollout]]:
        rng = random.Random(seed)
        lengths = [[min(3072, 1 + int(rng.expovariate(1 / 742))) for _ in range(n)] for _ in problems]
        return [
            [Rollout(problem, i, self._tokens[:120], self._tokens[:size], "", "stop") for i, size in enumerate(sizes)]
            for problem, sizes in zip(problems, lengths, strict=True)
        ]

    def verify(self, problem: Problem, response: str) -> Verdict:
        return Verdict.wrong

    def score(self, rollouts: Sequence[Rollout], models: Scoring = Scoring.both) -> Scores:
        zeros = [torch.zeros(len(rollout.response_ids)) for rollout in rollouts]
        return Scores(zeros, zeros, zeros)

    def update(self, *arguments: object) -> Mapping[str, float]:
        return {}

    def token_weights(self) -> Mapping[int, object]:
        return {}


class _RandomSampler(_WithoutModels):
    """Samples random tokens. Lengths are those that the forecast expects, divided by `LENGTH_DIVISOR`."""

    def __init__(self, config: TrialConfig) -> None:
        self._vocabulary = range(read_decoder_shape(config.model).vocab_size)
        self._limit = config.rollout.max_response_length

    def sample(self, problems: Sequence[Problem], n: int, seed: int, how: object = None) -> list[list[Rollout]]:
        rng = random.Random(seed)
        groups = []
        for problem in problems:
            prompt = tuple(rng.choices(self._vocabulary, k=PROMPT_TOKENS // LENGTH_DIVISOR))
            groups.append([Rollout(problem, index, prompt, self._draw_response(rng), "", "stop") for index in range(n)])
        return groups

    def _draw_response(self, rng: random.Random) -> tuple[int, ...]:
        length = NUMINA_MEDIANS[1] / LENGTH_DIVISOR * rng.lognormvariate(0, LOG_LENGTH_STD)
        return tuple(rng.choices(self._vocabulary, k=min(self._limit, 1 + int(length))))


def config_from_init(scale: str, variant: str, *settings: str) -> TrialConfig:
    """The first trial of `minrl init paper` with these arguments, on the GPU of its scale."""
    spec, _ = apply_sweep_changes(load_spec(find_sweep_file("paper")), SweepChanges(scale, "0", (variant,), settings))
    return fit_to_planned_gpu(expand_to_trials(spec, missing=[])[0].config)


def shrink_config(config: TrialConfig, folder: Path) -> TrialConfig:
    """The trial for one CPU, with a random model that is written to `folder`.

    It keeps its scored share, and the responses in a micro-batch and a chunk.
    """
    model, rollout, engine = config.model, config.rollout, config.engine
    real = read_decoder_shape(model)
    layers = real.num_layers if engine.stored_layers else LAYERS
    toy = ModelConfig(
        architecture=model.architecture,
        hidden_size=real.hidden_size // WIDTH_DIVISOR,
        intermediate_size=real.intermediate_size // WIDTH_DIVISOR,
        num_layers=layers,
        num_heads=real.attention_width // real.kv_width,
        num_kv_heads=1,
        max_positions=real.max_positions,
        tie_embeddings=real.tied,
    )
    shape = build_hf_config(toy, real.vocab_size * layers // real.num_layers // WIDTH_DIVISOR)
    AutoModelForCausalLM.from_config(shape).save_pretrained(folder)
    scored_share = count_scored_problems(rollout.score_problems, rollout.prompts_per_step) / rollout.prompts_per_step
    settings = {
        "model.path": str(folder),
        "model.lora_rank": math.ceil(model.lora_rank / WIDTH_DIVISOR),
        "rollout.prompts_per_step": PROBLEMS,
        "rollout.score_problems": rollout.score_problems and math.ceil(PROBLEMS * scored_share),
        "rollout.max_response_length": rollout.max_response_length // LENGTH_DIVISOR,
        "engine.micro_batch_tokens": engine.micro_batch_tokens // LENGTH_DIVISOR,
        "engine.logit_chunk_tokens": engine.logit_chunk_tokens // LENGTH_DIVISOR,
        "engine.backend": EngineBackend.torch,
        "engine.ranks": 1,
        "engine.dtype": Dtype.bfloat16 if model.lora_rank else Dtype.float32,  # only LoRA's products depend on it
    }
    return with_settings(config, settings)


def measure_shrunk_flop_ratio(config: TrialConfig) -> float:
    """The spent operations of one step, divided by the needed ones."""
    with tempfile.TemporaryDirectory() as folder:
        return _measure_random_flop_ratio(shrink_config(config, Path(folder)), Path(folder))


def _measure_random_flop_ratio(config: TrialConfig, folder: Path) -> float:
    device = torch.device("cpu")
    dtype = get_compute_dtype(config.engine, device)
    use_fast_cpu_kernels(dtype, device)
    policy, reference = load_training_models(folder, dtype, config, device)
    engine = TorchEngine(policy, reference, config.engine, config.optim, config.rollout.max_response_length, device)
    meter = FlopMeter()
    meter.watch(engine)
    problems = [Problem(str(number), "", "", "set", "level") for number in range(PROBLEMS)]
    sampler = cast(Any, _RandomSampler(config))
    components = TrialComponents(config, sampler, ProblemOrder(problems, PROBLEMS, config.seed), sampler, engine)
    totals = count_step_flops(components, config, meter, steps=1)
    return totals.spent / totals.needed


def print_scale_flop_ratios(scales: Sequence[str], settings: Sequence[str]) -> None:
    print("\n| Scale | GRPO | RAFT |\n|---|--:|--:|")
    for scale in scales:
        grpo, raft = (
            measure_shrunk_flop_ratio(config_from_init(scale, variant, *settings)) for variant in ("grpo", "raft")
        )
        print(f"| `{scale}` | {grpo:.3f} | {raft:.3f} |", flush=True)


def measure_host_seconds(*settings: str) -> float:
    """The processor time of a step's own code at the paper's shape. All GPUs wait for it."""
    config = compose(["scale=paper_qwen_7b", *settings])
    problems = [Problem(str(number), "", "", "set", "level") for number in range(100_000)]
    order = ProblemOrder(problems, config.rollout.prompts_per_step, config.seed)
    stand_in = cast(Any, _WithoutModels())
    components = TrialComponents(config, stand_in, order, stand_in, stand_in, regrade=with_random_verdicts)
    start = time.process_time()
    for number in range(1, STEPS + 1):
        train_step(number, components, TrialProgress(), lambda phase: None)
    return (time.process_time() - start) / STEPS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--setups", nargs="*", choices=list(SETUPS), default=list(SETUPS))
    parser.add_argument("--scales", nargs="*", choices=GPU_SCALES, default=GPU_SCALES)
    parser.add_argument("--set", nargs="*", default=[], help="settings for `minrl init`")
    arguments = parser.parse_args()
    print_scale_flop_ratios(arguments.scales, arguments.set)
    if not arguments.setups:
        return
    with tempfile.TemporaryDirectory() as bases:
        for setup in arguments.setups:
            print_setup_flop_ratios(setup, Path(bases))
    print("\n| Host seconds of a step | Scoring all | With the savings |\n|---|---|---|")
    for name in ("GRPO", "RAFT++", "DAPO"):
        saving = measure_host_seconds(*METHODS[name], "rollout.score_problems=64", "rollout.resample_ahead=true")
        print(f"| {name} | {measure_host_seconds(*METHODS[name], SCORE_ALL):.1f} | {saving:.1f} |")


if __name__ == "__main__":
    attach_meter_to_shards()
    is_other_rank = sys.argv[-1].isdigit()  # the launcher passes the id of rank 0's process
    if is_other_rank:
        run_worker_rank(read_rank_config())
    else:
        main()
