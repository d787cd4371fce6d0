"""Explains a sweep: samples the batches, compares the variants' updates on them, and saves the result."""

import logging
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

import pandas as pd

from minrl.analysis.figures.files import find_browser, write_drawings
from minrl.analysis.figures.updates import draw_update_contributions
from minrl.analysis.runs.explanation import ALL_RESPONSES, FOLDER, Explanation, UpdateSimilarity
from minrl.config import TrialConfig
from minrl.config.device import pick_device
from minrl.config.machine import resolve_frozen_model_path
from minrl.core.durations import format_duration
from minrl.core.errors import ConfigError
from minrl.core.seeds import derive_seed
from minrl.extras.explain import estimates
from minrl.extras.explain.batches import BatchGradients, compute_batch_gradients, get_response_kind_names
from minrl.extras.explain.sketch import GradientProjector
from minrl.extras.explain.source import (
    SourceCheckpoint,
    choose_baseline_variant,
    estimate_sampling_seconds,
    find_source_checkpoint,
    load_source_policy,
    load_spec_to_explain,
)
from minrl.extras.explain.variants import (
    ExplainedVariant,
    LossSlopes,
    NotExplainedError,
    SharedBatch,
    find_differing_episode_rules,
    find_unsupported_reason,
    list_unobservable_differences,
)
from minrl.trainer.algorithm.custom_functions import warn_once
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.frozen_models import FrozenModels
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.trial.build import close_components
from minrl.trainer.trial.gpus import hold_gpus

log = logging.getLogger(__name__)

MIN_BATCHES, MAX_BATCHES = 6, 200  # with fewer, no test of signs can reach 5%
DEFAULT_MAX_RESPONSES = 16_384  # at most, unless the least number of batches has more
SLOW_SAMPLING_S = 600
MAX_STORED_VALUES, MIN_SKETCH_SIZE = 2**27, 2**14  # all stored gradients together have 0.5 GB


@dataclass(frozen=True)
class ExplainRequest:
    """The arguments of `minrl explain`."""

    sweep: str
    runs_dir: Path
    against: str | None = None
    model: str | None = None
    seed: int | None = None
    responses: int | None = None
    out: Path | None = None
    allow_code: Sequence[str] = ()


@dataclass
class GradientLab:
    """A loaded checkpoint, and the variants that can be explained there. left_out: why each of the others cannot."""

    source: SourceCheckpoint
    runs_dir: Path
    weights: int
    left_out: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.components, base = load_source_policy(self.source, self.runs_dir)
        config, device = self.components.config, pick_device(self.components.config)
        rollout = config.rollout
        self._passes = MicroBatchRunner(
            config.engine, rollout.max_response_length, device, temperature=rollout.temperature
        )
        assert isinstance(self.components.engine, TorchEngine)
        self.sketch = GradientProjector(
            self.components.engine.policy, self._passes, self.weights, derive_seed(config.seed, "sketch")
        )
        self._variants: dict[str, ExplainedVariant] = {}
        for name, variant in self.source.variants.items():
            if reason := find_unsupported_reason(variant):
                self.left_out[name] = reason
                continue
            others = {other: resolve_frozen_model_path(other, path) for other, path in variant.model.others.items()}
            self._variants[name] = ExplainedVariant(
                variant, FrozenModels(replace(config, model=variant.model), base, others, device)
            )

    def make_batch(self, number: int) -> SharedBatch:
        """Makes a batch with its own problems and seed. It has the checkpoint's step, for methods with a schedule."""
        config = replace(self.components.config, seed=derive_seed(self.components.config.seed, "explain", number))
        order = ProblemOrder(self.components.order.problems, config.rollout.prompts_per_step, config.seed)
        return SharedBatch(replace(self.components, config=config, order=order), self.source.step or 1)

    def measure_gradients(self, batch: SharedBatch) -> BatchGradients:
        losses: dict[str, list[LossSlopes]] = {}
        for name, variant in self._variants.items():
            try:
                if name not in self.left_out:
                    seed_global_rngs(replace(variant.config, seed=batch.components.config.seed), "explain")
                    losses[name] = variant.record_losses(batch, self._passes)
            except NotExplainedError as error:
                self.left_out[name] = str(error)
            except ConfigError as error:
                raise ConfigError(f"variant {name}: {error}") from error
        return compute_batch_gradients(batch, losses, self._variants, self.sketch)

    def warn_about_ineffective_code(self) -> None:
        """Reports the lines of step functions that have had no effect."""
        for name, variant in self._variants.items():
            if name not in self.left_out:
                for line in variant.effects.warnings(is_over=True):
                    warn_once(f"{name}: {line}")

    def close(self) -> None:
        close_components(self.components)


def choose_num_batches(config: TrialConfig, responses: int | None) -> int:
    """Chooses the number of batches: by default a quarter of the trial's steps, from 8 to 16, and fewer if large.

    Raises `ConfigError` for too few or too many.
    """
    size = config.rollout.prompts_per_step * config.rollout.n
    if responses is None:
        default = min(16, max(8, config.trainer.steps // 4))
        return max(MIN_BATCHES, min(default, DEFAULT_MAX_RESPONSES // size))
    if not MIN_BATCHES <= responses // size <= MAX_BATCHES:
        raise ConfigError(
            f"--responses {responses} must be from {MIN_BATCHES * size} to {MAX_BATCHES * size}: intervals need "
            f"{MIN_BATCHES} batches of {size} responses (rollout.prompts_per_step times rollout.n)"
        )
    return responses // size


def choose_sketch_size(batches: int, variants: int) -> int:
    """How many weights are sampled. Each batch keeps five vectors for each variant, and one for each probe."""
    return max(MIN_SKETCH_SIZE, MAX_STORED_VALUES // (batches * (5 * variants + 2)))


def explain_sweep(
    request: ExplainRequest, on_batch: Callable[[int, int], None] = lambda done, total: None
) -> Explanation:
    """Compares the updates, and saves the result. on_batch: gets the batches done and planned. Raises `ConfigError`."""
    spec = load_spec_to_explain(request.sweep, request.runs_dir, request.allow_code)
    baseline = choose_baseline_variant(spec, request.against)
    source = find_source_checkpoint(spec, baseline, request.model, request.seed, request.runs_dir)
    for name, config in source.variants.items():
        if differing_rules := find_differing_episode_rules(config, source.config):
            log.warning(
                "warning: %s gets the episodes of %s, which has another %s",
                name,
                source.name,
                ", ".join(differing_rules),
            )
    num_batches = choose_num_batches(source.config, request.responses)
    seconds = estimate_sampling_seconds(source, num_batches)
    if seconds is not None and seconds > SLOW_SAMPLING_S:
        log.warning("sampling %d batches takes an estimated %s on one GPU", num_batches, format_duration(seconds))
    batches = list[BatchGradients]()
    sketch_size = choose_sketch_size(num_batches, len(source.variants))
    with (
        hold_gpus("explain", min(source.config.resources.gpus, 1.0)),
        closing(GradientLab(source, request.runs_dir, sketch_size)) as lab,
    ):
        while len(batches) < num_batches and baseline not in lab.left_out:
            on_batch(len(batches), num_batches)
            batches.append(lab.measure_gradients(lab.make_batch(len(batches))))
    if baseline in lab.left_out:
        raise ConfigError(f"{baseline} cannot be the baseline, because {lab.left_out[baseline]}: use --against")
    on_batch(num_batches, num_batches)
    lab.warn_about_ineffective_code()
    return _save_explanation(
        build_explanation(spec.name, baseline, lab, batches), request.out or request.runs_dir / spec.name / FOLDER
    )


def build_explanation(sweep: str, baseline: str, lab: GradientLab, batches: Sequence[BatchGradients]) -> Explanation:
    source = lab.source
    kinds = get_response_kind_names(lab.components.config)
    probes = estimates.stack_probe_gradients(batches, lab.sketch.scale)
    optim = source.variants[baseline].optim
    lr = optim.lr * optim.lr_scale
    baseline_updates = estimates.AdamUpdates(batches, baseline, lr)
    rows = []
    verdicts = {}
    for name in dict.fromkeys([baseline, *source.variants]):
        if name in lab.left_out:
            continue
        updates = estimates.AdamUpdates(batches, name, lr)
        unobservable = _list_unobservable(source, name, baseline)
        results = list(estimates.compare_updates(updates, baseline_updates, probes, kinds))
        rows += [(name, kind, quantity, estimate.value, estimate.half_width) for kind, quantity, estimate in results]
        overall = {quantity: estimate for kind, quantity, estimate in results if kind == ALL_RESPONSES}
        p = estimates.compute_sign_flip_p_value(updates, baseline_updates)
        likeness = UpdateSimilarity.baseline
        if name != baseline:
            likeness = estimates.classify_similarity(
                overall, list(probes), p, bool(unobservable), updates.lr_scale != baseline_updates.lr_scale
            )
        verdicts[name] = {"likeness": str(likeness), "p": p, "not_shown": unobservable}
    counts = [sum(kind_counts) for kind_counts in zip(*(batch.counts for batch in batches), strict=True)]
    return Explanation(
        sweep=sweep,
        baseline=baseline,
        source=source.name,
        step=source.step,
        batches=len(batches),
        responses=dict(zip(kinds, counts, strict=True)),
        levels={name: sum(batch.levels[name] for batch in batches) / len(batches) for name in probes},
        variants=verdicts,
        left_out=lab.left_out,
        table=pd.DataFrame(rows, columns=["variant", "kind", "quantity", "value", "half_width"]),
    )


def _list_unobservable(source: SourceCheckpoint, name: str, baseline: str) -> list[str]:
    return list_unobservable_differences(source.variants[name], source.variants[baseline], source.is_own_reference)


def _save_explanation(explanation: Explanation, folder: Path) -> Explanation:
    figure_files = write_drawings(
        [draw_update_contributions(explanation)], folder, pictures=("png",) if find_browser() else ()
    )
    return replace(explanation, files=(explanation.save(folder), *figure_files))
