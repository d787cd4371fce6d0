"""Applies the scale, seeds, variants and settings of a command line to a sweep. Writes nothing."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from minrl.config.compose import compose, override_key
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.seeds import parse_seeds
from minrl.records.plan import Plan
from minrl.sweeps.file.spec import SweepSpec

MAX_GPU_SEEDS = 3
DATA_KEY = "task.params.train"
LENGTH_KEYS = ("rollout.max_prompt_length", "rollout.max_response_length")
BASE_MODEL_PER_SEED = "model.base_seed=null"
# A built-in sweep has chosen these settings for its own model and task. At another scale, that scale's values apply.
SCALE_SECTIONS = ("task", "model", "engine", "optim", "rollout", "trainer", "evaluation")
SCALE_INDEPENDENT_KEYS = ("model.base_seed", "evaluation.mean_of_sets", "evaluation.k", "rollout.n")


@dataclass(frozen=True)
class SweepChanges:
    """The changes that a command line makes to a sweep file.

    Attributes:
        seeds: A list or range, as in ``0-2``.
        variants: The labels to keep.
        settings: Overrides for all trials. They may include ``scale=NAME``.
    """

    scale: str | None = None
    seeds: str | None = None
    variants: tuple[str, ...] = ()
    settings: tuple[str, ...] = ()

    @classmethod
    def from_options(
        cls, settings: Sequence[str] | None, scale: str | None, seeds: str | None, variants: str | None
    ) -> SweepChanges:
        """Builds the changes from command-line options. Commas separate the variants."""
        labels = () if variants is None else tuple(label.strip() for label in variants.split(","))
        return cls(scale, seeds, labels, tuple(settings or ()))


NO_CHANGES = SweepChanges()


@dataclass(frozen=True)
class TrialSelection:
    """The variants and seeds that run now. None stands for all."""

    variants: Collection[str] | None = None
    seeds: Collection[int] | None = None

    def includes(self, variant: str, seed: int) -> bool:
        return (self.variants is None or variant in self.variants) and (self.seeds is None or seed in self.seeds)


ALL_TRIALS = TrialSelection()


def select_in_existing_sweep(spec: SweepSpec, changes: SweepChanges, plan: Plan) -> tuple[SweepSpec, TrialSelection]:
    """Applies ``--seeds`` and ``--variants`` to a sweep that has a plan, and leaves out nothing of that plan.

    The result lacks the selected seeds that the file does not have: the caller adds them.
    """
    variants = seeds = None
    if changes.variants:
        variants = tuple(select_variants(spec, changes.variants).variants)
        spec = select_variants(spec, [label for label in spec.variants if label in (*variants, *plan["variants"])])
    if changes.seeds is not None:
        seeds = parse_seeds(changes.seeds)
        from_file = [seed for seed in spec.seeds if seed in (*seeds, *plan["seeds"])]
        planned = [seed for seed in plan["seeds"] if seed not in plan.get("added_seeds", ())]
        spec = replace(spec, seeds=tuple(dict.fromkeys([*from_file, *planned])))
    return spec, TrialSelection(variants, seeds)


def apply_sweep_changes(spec: SweepSpec, changes: SweepChanges) -> tuple[SweepSpec, list[str]]:
    """The changed sweep, and a note for everything else that had to change. Raises `ConfigError` for a mistake."""
    if replace(changes, seeds=None, variants=()) != NO_CHANGES:
        spec.trainer.require_settings(spec.source, "this option", "only --seeds and --variants apply, so edit its file")
    scale, settings = _split_scale_from_settings(changes)
    notes: list[str] = []
    if changes.variants:
        spec = select_variants(spec, changes.variants)
    original_scale = spec.scale
    is_rescaled = scale not in (None, original_scale) and spec.is_built_in
    spec = replace(spec, scale=scale or spec.scale)
    if is_rescaled:
        spec = _adapt_to_scale(spec, original_scale, settings, notes)
    if spec.is_built_in and DATA_KEY in map(override_key, settings):
        spec = _drop_generated_task(spec, settings, notes)
    # Dictionaries are merged.
    replaced_keys = {override_key(setting) for setting in settings if not setting.endswith("}")}
    file_overrides = [override for override in spec.overrides if override_key(override) not in replaced_keys]
    trusted_code = replace(spec, overrides=tuple(settings), variants={}, axes={}).code_names  # so the user trusts it
    spec = replace(
        spec,
        overrides=(*file_overrides, *settings),
        allowed_code=tuple(name.partition(":")[0] for name in trusted_code),
    )
    notes += _describe_shadowed_settings(spec, settings)
    if is_rescaled:
        spec = _drop_unsupported_variants(spec, notes)
    if changes.seeds is not None:
        spec = replace(spec, seeds=parse_seeds(changes.seeds))
    return spec, notes


def _split_scale_from_settings(changes: SweepChanges) -> tuple[str | None, list[str]]:
    scale, settings = changes.scale, []
    for setting in changes.settings:
        key, value = override_key(setting), setting.partition("=")[2]
        if key in ("seed", "seeds", "variants"):
            option = "--variants" if key == "variants" else "--seeds"
            raise ConfigError(f"{setting!r} is no setting of a sweep: write {option} {value.strip('[]')}")
        if key != "scale":
            settings.append(setting)
        elif scale in (None, value):
            scale = value
        else:
            raise ConfigError(f"both {scale} and {value} are given as the scale: name one")
    return scale, settings


def select_variants(spec: SweepSpec, labels: Sequence[str]) -> SweepSpec:
    """Keeps these variants, and those that they continue or use."""
    for label in labels:
        if label not in spec.variants:
            known = list(spec.variants)
            raise ConfigError(
                f"{spec.name} has no variant {label!r}{did_you_mean(label, known)}; it has {', '.join(known)}"
            )
    needed_labels = spec.list_needed_variants(labels)
    priority = tuple(label for label in spec.priority if label in needed_labels)
    return replace(spec.keep_variants(needed_labels), priority=priority)


def _adapt_to_scale(spec: SweepSpec, original_scale: str, settings: Sequence[str], notes: list[str]) -> SweepSpec:
    """A built-in sweep without the settings of its own scale, and with data and seeds for the new one."""
    config = compose([f"scale={spec.scale}"])
    scale_overrides = [override for override in spec.overrides if override.lstrip("+~").startswith(SCALE_SECTIONS)]
    scale_overrides = [override for override in scale_overrides if override_key(override) not in SCALE_INDEPENDENT_KEYS]
    user_keys = set(map(override_key, settings))
    if left_out := [key for key in map(override_key, scale_overrides) if key not in user_keys]:
        notes.append(f"left out settings that were chosen for another scale: {', '.join(left_out)}")
    overrides = [override for override in spec.overrides if override not in scale_overrides]
    if config.model.path is not None and BASE_MODEL_PER_SEED in overrides:
        overrides.remove(BASE_MODEL_PER_SEED)
    names_data = any(override_key(override) in ("task", "task.name", DATA_KEY) for override in settings)
    if config.task.name == "math" and config.task.params["train"] is None and not names_data:
        overrides.append("task=paper_math")
        notes.append(f"scale {spec.scale} has no data, so this uses the paper's. For yours, add task.params.train=FILE")
    is_new_to_gpus = config.resources.gpus and not compose([f"scale={original_scale}"]).resources.gpus
    seeds = spec.seeds[:MAX_GPU_SEEDS] if is_new_to_gpus else spec.seeds
    for label, variant_overrides in spec.variants.items():
        if any(override_key(override) == "optim.lr" for override in variant_overrides):
            notes.append(f"variant {label} sets optim.lr, which was chosen for another scale: check it")
    return replace(spec, overrides=tuple(overrides), seeds=seeds, resources={}, concurrency=None, tuned=None)


def _drop_generated_task(spec: SweepSpec, settings: Sequence[str], notes: list[str]) -> SweepSpec:
    """A built-in sweep without the settings and lengths of its task, if that task reads no data file."""
    task_overrides = [override for override in spec.overrides if override_key(override).partition(".")[0] == "task"]
    if not task_overrides or "train" in compose([f"scale={spec.scale}", *task_overrides]).task.params:
        return spec
    left_out = [*task_overrides, *(override for override in spec.overrides if override_key(override) in LENGTH_KEYS)]
    if keys := [key for key in map(override_key, left_out) if key not in map(override_key, settings)]:
        notes.append(f"left out settings that were chosen for other data: {', '.join(keys)}")
    return replace(spec, overrides=tuple(override for override in spec.overrides if override not in left_out))


def _describe_shadowed_settings(spec: SweepSpec, settings: Sequence[str]) -> list[str]:
    """Notes on settings of the command line that variants or axes replace."""
    varied_keys = {override_key(setting) for overrides in spec.variants.values() for setting in overrides} | set(
        spec.all_axes
    )
    return [
        f"{setting} applies only where no variant or axis sets {override_key(setting)}"
        for setting in settings
        if override_key(setting) in varied_keys
    ]


def _drop_unsupported_variants(spec: SweepSpec, notes: list[str]) -> SweepSpec:
    """Drops variants that the scale cannot train, such as Muon with DeepSpeed. Raises an error if none is left."""
    errors = {}
    for label, overrides in spec.variants.items():
        try:
            compose([f"scale={spec.scale}", *spec.overrides, *overrides])
        except ConfigError as error:
            errors[label] = error
    possible = [label for label in spec.variants if label not in errors]
    if not possible:
        raise next(iter(errors.values()))
    notes += [f"left out the variant {label}: {error}" for label, error in errors.items()]
    return select_variants(spec, possible)
