"""Finds the variant that trains a known method, such as GRPO, by its recorded settings and under any label.

A variant fits a method if it has the method's settings, and agrees with the other variants in all further ones. So a
setting that the whole sweep shares hides no variant, but GRPO at a higher learning rate than the others is not GRPO.
The label only chooses among variants that fit. Runs of other trainers record no such settings, and have only labels.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cache

from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import IGNORED_SETTINGS
from minrl.analysis.runs.contents import find_standard_runs
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.method_settings import (
    describe_method,
    format_variant_line,
    list_known_methods,
    read_method_settings,
)
from minrl.analysis.runs.settings import get_settings_by_variant, select_studied_settings
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.analysis.runs.tuning import list_tuned_settings
from minrl.config import TrialConfig, default_settings
from minrl.config.compose import flatten_config
from minrl.core import keys
from minrl.core.values import join_truncated

SettingTexts = Mapping[str, str]  # by dotted name, as in a sweep file

# All releases of minrl's trainer record these.
_ALWAYS_RECORDED = tuple(
    f"algorithm.{name}" for name in ("baseline", "normalize", "sign", "ratio", "keep_all_wrong", "keep_all_correct")
)
# These tell methods apart. Another value makes another method, even if the whole sweep shares it.
_DEFINING_SETTINGS = (
    *_ALWAYS_RECORDED,
    *(f"algorithm.{name}" for name in ("objective", "positive_weight", "random_removal", "zero_variance_weight")),
    *(f"algorithm.{name}" for name in ("advantage", "loss", "step", "random_reward")),
)
_CLIP_SETTINGS = ("algorithm.clip_ratio_low", "algorithm.clip_ratio_high")  # a sweep may share their size
_CONSEQUENCES = (keys.PARAM_CONTENTS,)  # these follow from other settings
_NULL = format_setting_value(None)
_LEARNING_RATE = {"optim.lr", "optim.lr_scale"}  # a method with another one is still that method
_MAX_NAMED_SETTINGS = 3


@dataclass(frozen=True)
class MethodMatches:
    """The variants that train the requested methods.

    labels: the variant of each method that was found, in the requested order.
    questions: for a method that was not found although variants come close, the reason and what to do.
    caveats: for a variant that was found by its label, the settings in which it differs from the other variants.
    absent: the known methods that need a new variant. variants: all labels of the sweep.
    """

    labels: Mapping[str, str]
    questions: Mapping[str, str]
    caveats: Mapping[str, str]
    absent: tuple[str, ...]
    variants: tuple[str, ...]

    def get_label(self, method: str) -> str:
        """The method's variant, or else a name for it that no variant has."""
        return self.labels.get(method, f"the method {method}" if method in self.variants else method)

    @property
    def lines_to_add(self) -> list[str]:
        """The lines that add the absent methods to the `variants` of a sweep file."""
        return [format_variant_line(method) for method in self.absent]


def find_methods(runs: Runs, methods: Iterable[str], normalize_label: Callable[[str], str] = str) -> MethodMatches:
    """Finds each method among the variants of `runs`. A name that is no known method is a label.

    normalize_label: gives the method for other spellings of its name.
    """
    settings = runs.cached(_read_variant_settings, lambda: _read_variant_settings(runs))
    waiting = {trial["variant"] for trial in runs.missing} - settings.keys()
    return match_methods(settings, methods, normalize_label, runs.axes, waiting)


def match_methods(
    settings: Mapping[str, SettingTexts | None],
    methods: Iterable[str],
    normalize_label: Callable[[str], str] = str,
    axes: Collection[str] = (),
    waiting: Collection[str] = (),
) -> MethodMatches:
    """`find_methods` for the settings of each variant, or None if they are unknown. No variant gets two methods.

    waiting: the labels of planned variants without a run. No other variant stands in for them.
    """
    requested = list(dict.fromkeys(methods))
    recorded = {label: texts for label, texts in settings.items() if texts is not None}
    usual = _find_usual_values(recorded)
    by_name = {normalize_label(label): label for label in settings} | {label: label for label in settings}
    named = {method: by_name[method] for method in requested if method in by_name}
    labels = {
        method: label for method, label in named.items() if label not in recorded or method not in list_known_methods()
    }
    known = [method for method in requested if method in list_known_methods() and method not in (*labels, *waiting)]
    differences = {
        method: {label: _list_differences(texts, method, usual, axes) for label, texts in recorded.items()}
        for method in known
    }
    labels |= {method: named[method] for method in known if method in named and not differences[method][named[method]]}

    questions, caveats = {}, {}
    # If a sweep shares the settings by which two methods differ, its variant is the plainer method.
    for method in sorted(set(known) - labels.keys(), key=lambda name: (len(read_method_settings(name)), name)):
        fitting = [label for label in recorded if not differences[method][label] and label not in labels.values()]
        fitting = [label for label in fitting if not _has_defining_axis(recorded[label], axes)]
        if len(fitting) == 1:
            labels[method] = fitting[0]
        elif fitting:
            questions[method] = _ask_which_variant(method, fitting)
    for method in known:
        if method in labels or method in questions:
            continue
        same_algorithm = [label for label, keys in differences[method].items() if not any(map(_is_algorithm, keys))]
        if method in named:
            label = named[method]
        elif len(same_algorithm) == 1 and same_algorithm[0] not in labels.values():
            [label] = same_algorithm
            if not differences[method][label] or not set(differences[method][label]) <= _LEARNING_RATE:
                continue
        else:
            continue
        differing = differences[method][label]
        values = join_truncated([f"{key}={recorded[label][key]}" for key in differing], _MAX_NAMED_SETTINGS)
        if label in labels.values() or any(key in _DEFINING_SETTINGS for key in differing):
            questions[method] = (
                f"the variant {label} has {values}, so it is not the method {method}: give it another label, and add "
                f"`{format_variant_line(method)}` to the sweep's variants"
            )
        else:
            labels[method] = label
            caveats[method] = f"the variant {label} counts as {describe_method(method)}, although it has {values}"
    return MethodMatches(
        {method: labels[method] for method in requested if method in labels},
        questions,
        caveats,
        tuple(method for method in known if method not in (*labels, *questions)),
        tuple(settings),
    )


def match_configs(configs: Mapping[str, TrialConfig], methods: Iterable[str]) -> MethodMatches:
    """`find_methods` before training, for one configuration of each variant."""
    settings = {
        label: {
            key: format_setting_value(value)
            for key, value in flatten_config(config).items()
            if not matches_any_glob(key, IGNORED_SETTINGS)
        }
        for label, config in configs.items()
    }
    return match_methods(settings, methods)


def _ask_which_variant(method: str, labels: Collection[str]) -> str:
    return (
        f"several variants fit the method {describe_method(method)} ({', '.join(labels)}): label one of them {method} "
        "in the sweep file, or leave out the others with study.with_variants([...]) in Python"
    )


def _read_variant_settings(runs: Runs) -> dict[str, SettingTexts | None]:
    """The settings that can tell the variants apart. A cell lists all values of an axis."""
    if not set(_ALWAYS_RECORDED) <= set(runs.runs.columns) or (not runs.are_trials and not runs.pooled_from):
        return dict.fromkeys(runs.variants)
    table = get_settings_by_variant(runs)
    ignored = (*list_tuned_settings(runs.pooled_from or (runs,)), *_CONSEQUENCES)
    studied = [key for key in select_studied_settings(runs).index if key not in ignored]
    kept = table.loc[[*studied, *(axis for axis in runs.axes if axis in table.index)]]
    without_settings = set(runs.runs["variant"][~find_standard_runs(runs.runs)])
    by_variant: dict[str, SettingTexts | None] = {}
    for variant in runs.variants:
        texts = dict(zip(map(str, kept.index), map(str, kept[variant]), strict=True))
        is_own = variant not in without_settings and texts["algorithm.sign"] != _NULL
        by_variant[variant] = _get_algorithm_defaults() | texts if is_own else None
    return by_variant


@cache
def _get_algorithm_defaults() -> dict[str, str]:
    """For settings that were added after a run was made."""
    return {key: format_setting_value(value) for key, value in default_settings().items() if _is_algorithm(key)}


def _is_algorithm(key: str) -> bool:
    return key.startswith("algorithm.")


def _find_usual_values(settings: Mapping[str, SettingTexts]) -> dict[str, set[str]]:
    """For each further setting in which variants differ, the values that belong to the sweep and not to a variant.

    These are the values that the most methods have. An algorithm's default comes first, unless another value is the
    only one that all methods have.
    """
    methods = {label: tuple(texts[key] for key in _DEFINING_SETTINGS) for label, texts in settings.items()}
    usual = {}
    for key in {key for texts in settings.values() for key in texts} - set(_DEFINING_SETTINGS):
        pairs = {(texts.get(key, _NULL), methods[label]) for label, texts in settings.items()}
        counts = Counter(value for value, _ in pairs)
        if len(counts) == 1:
            continue
        most = max(counts.values())
        usual[key] = {value for value, count in counts.items() if count == most}
        default = _get_algorithm_defaults().get(key)
        if default in counts and (default in usual[key] or most < len(set(methods.values()))):
            usual[key] = {str(default)}
    return usual


def _list_differences(
    texts: SettingTexts, method: str, usual: Mapping[str, Collection[str]], axes: Collection[str]
) -> list[str]:
    """The settings in which a variant differs from the method, or from the other variants."""
    defaults = _get_algorithm_defaults()
    own = {key: format_setting_value(value) for key, value in read_method_settings(method).items()}
    required = {key: defaults[key] for key in _DEFINING_SETTINGS} | own
    differing = []
    for key, text in texts.items():
        if key in axes:
            fits = key not in required or required[key] in text.split(", ")
        elif key in required:
            fits = text == required[key]
        else:
            fits = text in usual.get(key, (text,)) and not (key in _CLIP_SETTINGS and text == _NULL)
        if not fits:
            differing.append(key)
    return sorted(differing, key=lambda key: key not in _DEFINING_SETTINGS)


def _has_defining_axis(texts: SettingTexts, axes: Collection[str]) -> bool:
    """Whether the runs of one variant train several methods."""
    return any(", " in texts[key] for key in _DEFINING_SETTINGS if key in axes)
