"""Reads and checks sweep files. Writes nothing."""

import itertools
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from minrl.config.compose import (
    list_checker_task_overrides,
)
from minrl.config.model import parse_variant_at_step
from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.files import parse_user_path
from minrl.core.schemas import check_schema
from minrl.core.values import read_yaml
from minrl.records.display_names import NO_DISPLAY_NAMES, DisplayNames
from minrl.records.plan import PlannedSearch
from minrl.sweeps.file.benchmarks import expand_benchmarks, is_benchmark, name_benchmark
from minrl.sweeps.file.display_names import parse_display_names
from minrl.sweeps.file.schema import build_file_schema
from minrl.sweeps.file.search_keys import merge_axes, parse_search
from minrl.sweeps.grid.overrides import decode_axis_value, encode_axis_value
from minrl.sweeps.grid.sweep_grid import SIDE_STUDIES_DIR, SPECS_DIR, Axes, SweepGrid, find_code_folder
from minrl.sweeps.grid.values import (
    DEFAULT_RETRIES,
    MAX_EVALUATIONS,
    MAX_TRIALS,
    GpuPrice,
    TuningRecord,
    parse_duration,
    parse_number_mapping,
    parse_price,
    parse_stop_rules,
    parse_tags,
    parse_tuning_record,
)
from minrl.sweeps.trainers.interface import Trainer
from minrl.sweeps.trainers.registry import DEFAULT_TRAINER, choose_trainer, reject_keys_of_other_trainers
from minrl.trainer.custom_code.loading import find_module_file, split_function_names

STARTER_SWEEPS = ("demo", "quickstart", "dapo_parts", "ablations_asdiv", "paper_small")  # those that a new user needs
LABEL_PATTERN = re.compile(r"[A-Za-z0-9_.+-]+")
MAX_LABEL_LENGTH = 80  # labels are part of folder names, which can have 255 characters
# Other names in a runs folder: runs of `minrl train`, downloaded models, MLflow's store, and results of the analysis.
RESERVED_NAMES = ("single", "models", "mlflow.db", "mlartifacts", "claims", "compare", "reports")
RESERVED_SUFFIXES = (".zip", ".yaml", ".yml")  # commands recognise archives and sweep files by these endings
# Settings that may name custom code.
CUSTOM_CODE_KEYS = (
    "task.name",
    "task.reward",
    "task.correct_by",
    "task.tools",
    "task.environment",
    "algorithm.step",
    "algorithm.advantage",
    "algorithm.loss",
    "optim.optimizer",
)


@dataclass(frozen=True)
class SweepSpec(SweepGrid):
    """The content of a sweep file: its grid of trials, and how they run.

    search: names the axes that the file has under `search`.
    evaluations: the overrides of each named evaluation.
    edit_notes: what has become of an edit of the evaluation in `overrides` (`sweeps.planning.evaluation_edits`).
    budget_s, grace_s: in seconds, None for no limit.
    about: the first sentence of the comment at the beginning of the file, which describes the sweep.
    """

    concurrency: int | None = None
    budget_s: float | None = None
    grace_s: float | None = None
    retries: int = DEFAULT_RETRIES
    priority: tuple[str, ...] = ()
    price: GpuPrice | None = None
    notify: str | None = None
    about: str = ""
    tuned: TuningRecord | None = None
    search: PlannedSearch | None = field(default=None, kw_only=True)
    tags: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    upload: tuple[str, ...] = field(default=(), kw_only=True)
    evaluations: Mapping[str, tuple[str, ...]] = field(default_factory=dict, kw_only=True)
    display_names: DisplayNames = field(default=NO_DISPLAY_NAMES, kw_only=True)
    edit_notes: tuple[str, ...] = field(default=(), kw_only=True)
    trainer: Trainer = field(default=DEFAULT_TRAINER, kw_only=True)

    def axes_to_dict(self) -> dict[str, Any]:
        """The key ``axes``, as the sweep file and plan.json store it."""

        def to_dict(axes: Axes) -> dict[str, Any]:
            return {key: list(map(decode_axis_value, values)) for key, values in axes.items()}

        own = {variant: to_dict(axes) for variant, axes in self.own_axes.items() if variant in self.variants}
        return to_dict(self.axes) | own

    def with_axes(self, content: Mapping[str, Any] | None, section: str = "axes") -> SweepSpec:
        """The sweep with this content of the key ``axes``, in which a mapping holds the own axes of a variant."""
        own = {str(label): axes for label, axes in (content or {}).items() if isinstance(axes, dict)}
        for label in own.keys() - self.variants.keys():
            hint = did_you_mean(label, list(self.variants))
            raise ConfigError(f"{section}.{label} must be a list of values, as there is no variant {label!r}{hint}")
        shared = {key: values for key, values in (content or {}).items() if str(key) not in own}
        own_axes = {label: _parse_axes(axes, section) for label, axes in own.items()}
        return replace(self, axes=_parse_axes(shared, section), own_axes=own_axes)

    def keep_variants(self, labels: Collection[str]) -> SweepSpec:
        """The sweep with only these variants. They keep the task that they have among all."""
        removed = self.variants.keys() - labels
        names = {label: name for label, name in self.display_names.variants.items() if label not in removed}
        kept = replace(
            self,
            variants={label: value for label, value in self.variants.items() if label not in removed},
            display_names=replace(self.display_names, variants=names),
        )
        if kept._uses_answer_checker or not self._uses_answer_checker:
            return kept
        shared = [f"scale={self.scale}", *self.overrides]
        variants = {
            label: (*overrides, *list_checker_task_overrides([*shared, *overrides]))
            for label, overrides in kept.variants.items()
        }
        return replace(kept, variants=variants)

    def list_needed_variants(self, labels: Iterable[str]) -> set[str]:
        """These variants, and those that their settings name, as in ``trainer.start_from=grpo@20``."""
        needed = set(labels)
        overrides = (override for label in needed for override in self.variants.get(label, ()))
        values = [
            *(override.partition("=")[2] for override in overrides),
            *(value for label in needed for axis in self.get_variant_axes(label).values() for value in axis),
        ]
        referenced = {
            reference[0]
            for value in values
            if (reference := parse_variant_at_step(value)) and reference[0] in self.variants
        }
        return needed if referenced <= needed else self.list_needed_variants(needed | referenced)

    @property
    def code_names(self) -> list[str]:
        """All values in the file of settings that may name custom code."""
        overrides = [*self.overrides, *itertools.chain.from_iterable(self.variants.values())]
        overrides += itertools.chain.from_iterable(self.evaluations.values())
        override_values = [
            value for key, _, value in (override.partition("=") for override in overrides) if key in CUSTOM_CODE_KEYS
        ]
        axis_values = [value for key in CUSTOM_CODE_KEYS for value in self.all_axes.get(key, ())]
        return [name for value in (*override_values, *axis_values) for name in split_function_names(str(value))]


def list_built_in_files() -> dict[str, Path]:
    """The file of each built-in sweep, by name."""
    return {file.stem: file for folder in (SPECS_DIR, SIDE_STUDIES_DIR) for file in folder.glob("*.yaml")}


def list_built_in_sweeps() -> list[str]:
    """The names of the built-in sweeps: `STARTER_SWEEPS`, and then the others in alphabetical order."""
    return [*STARTER_SWEEPS, *sorted(list_built_in_files().keys() - STARTER_SWEEPS)]


def list_built_in_modules(spec: SweepSpec) -> list[Path]:
    """The code that a built-in sweep names. A copy of the sweep in another folder needs copies of it."""
    if not spec.is_built_in:
        return []
    modules = {find_module_file(name.partition(":")[0], SPECS_DIR) for name in spec.code_names}
    words = re.findall(r"[\w./-]+", str(read_yaml(Path(spec.source))).replace("\\n", " "))
    modules.update(file for file in SPECS_DIR.glob("*.py") if file.name in words)
    return sorted(file for file in modules if file is not None)


def read_sweep_description(file: Path) -> str:
    """The first sentence of the comment at the beginning of a sweep file; "" without a comment."""
    text = decode_text(file.read_bytes()).removeprefix("---").lstrip()
    lines = itertools.takewhile(lambda line: line.startswith("#"), text.splitlines())
    comment = " ".join(line.removeprefix("#").strip() for line in lines)
    # The sentence does not end after "Dr." in "Dr. GRPO".
    return re.split(r"(?<=[A-Za-z@1)]{3}\.|.{3}\?) (?=[A-Z\"])", comment)[0]


def find_sweep_file(name: str) -> Path:
    """The file for `name`: a path, or the name of a built-in sweep. Raises `ConfigError` if there is none."""
    path = parse_user_path(name, "FILE")
    if path.suffix == ".zip":
        raise ConfigError(f"{name} is an archive, not a sweep file: to continue its study, run `minrl init {name}`")
    if path.is_file():
        is_side_study = path.parent.resolve() == SIDE_STUDIES_DIR.resolve()  # only as a built-in one, it finds its code
        return SIDE_STUDIES_DIR / path.name if is_side_study else path
    if name in list_built_in_files():
        return list_built_in_files()[name]
    sibling_files = [str(file) for file in path.parent.glob("*.y*ml")] if path.parent.is_dir() else []
    hint = did_you_mean(str(path), sibling_files) or did_you_mean(name, list_built_in_sweeps())
    raise ConfigError(f"no sweep file {name!r}{hint}: give a path, or one of {', '.join(list_built_in_sweeps())}")


def load_spec(path: Path) -> SweepSpec:
    """The checked content of a sweep file. Raises `ConfigError` with one line that names the file and the key."""
    spec = parse_spec(read_yaml(path), str(path))
    spec.trainer.check_file(spec, path)
    return replace(spec, about=read_sweep_description(path))


def parse_spec(content: Any, source: str) -> SweepSpec:
    """Parses and checks the content of a sweep. Errors name `source`, which need not be a sweep file."""
    try:
        return _build_spec(content, source)
    except ConfigError as error:
        raise ConfigError(f"{source}: {error}") from error


def _build_spec(content: Any, source: str) -> SweepSpec:
    trainer_type = choose_trainer(content if isinstance(content, dict) else {})
    content = trainer_type.read_settings(content, Path(source))
    check_schema(content, build_file_schema())
    reject_keys_of_other_trainers(content)
    trainer = trainer_type.from_file(content, find_code_folder(Path(source)))
    spec = SweepSpec(
        source=source,
        name=parse_sweep_name(content["name"]),
        variants=_parse_variants(content["variants"]),
        seeds=_parse_seed_list(content["seeds"]),
        scale=content.get("scale", "tiny"),
        overrides=_parse_overrides(content.get("overrides"), "overrides"),
        evaluations=_parse_evaluations(content.get("evaluations") or {}),
        resources=parse_number_mapping(content.get("resources")),
        concurrency=content.get("concurrency"),
        stop=parse_stop_rules(content.get("stop")),
        budget_s=parse_duration(content.get("budget"), "budget"),
        grace_s=parse_duration(content.get("grace"), "grace"),
        retries=content.get("retries", DEFAULT_RETRIES),
        priority=_parse_priority(content.get("priority"), content["variants"]),
        price=parse_price(content.get("price")),
        notify=content.get("notify"),
        trainer=trainer,
        tags=parse_tags(content.get("tags")),
        upload=tuple(content.get("upload") or ()),
        tuned=parse_tuning_record(content.get("tuned")),
        search=parse_search(content),
        display_names=parse_display_names(content),
    )
    spec.with_axes(content.get("search"), "search")  # for errors that name this key
    return spec.with_axes(merge_axes(content.get("axes"), content.get("search")))


def _parse_label(value: Any, key_path: str) -> str:
    text = str(value) if isinstance(value, int | float) and not isinstance(value, bool) else value  # name: 2024
    if not isinstance(text, str) or not LABEL_PATTERN.fullmatch(text) or text.startswith("."):
        raise ConfigError(
            f"{key_path} {text!r} is not a valid label: use ASCII letters, digits and _ . + -, e.g. raftpp_clip-0.1"
        )
    if len(text) > MAX_LABEL_LENGTH:
        raise ConfigError(f"{key_path} {text[:20]}... has {len(text)} characters: use at most {MAX_LABEL_LENGTH}")
    return text


def parse_sweep_name(value: Any) -> str:
    """Raises `ConfigError` unless the value can name a sweep and its folder."""
    name = _parse_label(value, "name")
    if name.startswith("-"):
        raise ConfigError(f"name {name!r} reads like an option of a command: begin with a letter or a digit")
    if name in RESERVED_NAMES:
        raise ConfigError(f"name {name!r} is reserved for a folder of minrl: choose another")
    if name.endswith(RESERVED_SUFFIXES):
        raise ConfigError(f"name {name!r} looks like a file name: leave out the extension")
    return name


def parse_evaluation_name(value: Any) -> str:
    """Raises `ConfigError` unless the value can name an evaluation, its folder and its metrics in MLflow."""
    name = _parse_label(value, "evaluation")
    if "+" in name or name.startswith("-"):
        raise ConfigError(f"evaluation {name!r} is not a valid name: begin with a letter or a digit, and use no +")
    return name


def _parse_evaluations(value: Any) -> dict[str, tuple[str, ...]]:
    """A list has only benchmarks, each of which is an evaluation with its name."""
    if len(value) > MAX_EVALUATIONS:
        raise ConfigError(f"evaluations has {len(value):,}, and a sweep has {MAX_EVALUATIONS} at most: remove some")
    if isinstance(value, list):
        if setting := next((item for item in value if not is_benchmark(item)), None):
            raise ConfigError(f"evaluations: {setting!r} needs a name: write evaluations: {{NAME: [{setting}]}}")
        expand_benchmarks(value)  # rejects equal names
        value = {name_benchmark(item): item for item in value}
    evaluations = {}
    for name, items in value.items():
        try:
            settings = expand_benchmarks([items] if isinstance(items, str) else items or ())
        except ConfigError as error:
            raise ConfigError(f"evaluations.{name}: {error}") from error
        evaluations[parse_evaluation_name(name)] = _parse_overrides(settings, f"evaluations.{name}")
    return evaluations


def _parse_variants(value: Any) -> dict[str, tuple[str, ...]]:
    return {
        _parse_label(label, "variant"): _parse_overrides(overrides, f"variants.{label}")
        for label, overrides in value.items()
    }


def _parse_overrides(value: Any, key_path: str) -> tuple[str, ...]:
    if value is None:
        return ()
    for override in value:
        key = override.split("=", 1)[0].lstrip("+~")
        if key in ("seed", "scale"):
            raise ConfigError(
                f"{key_path}: {override!r} does not belong here: use the sweep's own key {_describe_top_level_key(key)}"
            )
    return tuple(value)


def _describe_top_level_key(key: str) -> str:
    return "seeds, e.g. seeds: [0, 1]" if key == "seed" else "scale, e.g. scale: tiny"


def _parse_seed_list(value: Any) -> tuple[int, ...]:
    if not value:
        raise ConfigError("seeds is empty: write at least one, e.g. seeds: [0, 1, 2]")
    if len(value) > MAX_TRIALS:
        raise ConfigError(f"seeds has {len(value):,}: a sweep has {MAX_TRIALS:,} trials at most")
    repeated = sorted({seed for seed in value if value.count(seed) > 1})
    if repeated:
        raise ConfigError(f"seeds has {repeated[0]} more than once: write each seed once")
    return tuple(value)


def _parse_axes(content: Mapping[str, Any], section: str) -> Axes:
    for key in content:
        if key in ("seed", "scale"):
            raise ConfigError(f"{section}.{key}: use the sweep's own key {_describe_top_level_key(key)}")
    return {key: tuple(map(encode_axis_value, values)) for key, values in content.items()}


def _parse_priority(value: Any, variants: Mapping[str, Any]) -> tuple[str, ...]:
    for label in value or ():
        if str(label) not in variants:
            raise ConfigError(f"priority: there is no variant {label!r}{did_you_mean(str(label), list(variants))}")
    return tuple(map(str, value or ()))
