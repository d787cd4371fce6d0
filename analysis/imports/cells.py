"""Finds the variant and the seed of each run in a column, parameter or tag, or in the run's name."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from analysis.imports import LoggedRun
from trainer.errors import ConfigError, nearest
from trainer.tables import name_key
from trainer.terminal import inert
from trainer.values import few, kept_as_text, only_spelling, written

VARIANTS = ("variant", "algorithm", "algo", "method", "loss_type", "adv_estimator", "advantage_estimator")
SEEDS = ("seed", "random_seed", "train_seed", "training_seed")
_EDGE = r"(?:^|(?<=[-_./, ]))"  # the beginning of a word in a name
_NAMED_SEED = re.compile(_EDGE + r"(?:seed|s)[-_=: ]?(\d+)(?=$|[-_./, ])", re.IGNORECASE)
_BARE_SEED = re.compile(r"(?<=[-_./ ])(\d{1,6})$")
_STAMP = re.compile(r"[-_. ]?\d{8}[-_T]?\d{4,6}(?=$|[-_./ ])")  # start time, which many scripts append
_ENDS = "-_./,: "


@dataclass(frozen=True)
class Asked:
    """The user's options: names of columns, parameters or tags, or a pattern such as ``{variant}-s{seed}``."""

    variant: str | None = None
    seed: str | None = None
    pattern: str | None = None


def cells(runs: Sequence[LoggedRun], asked: Asked) -> list[tuple[str, int]]:
    """The variant and seed of each run. If they are unknown, raises `ConfigError` with the option that sets them."""
    found = _as_logged(runs, asked)
    merged = _merged(found)
    return [(merged.get(variant, variant), seed) for variant, seed in found]


def name_warnings(runs: Sequence[LoggedRun], asked: Asked) -> list[str]:
    """Reports the spellings that `cells` merges, and similar names that may be one variant."""
    found = _as_logged(runs, asked)
    merged = _merged(found)
    warnings = [
        f"{other!r} counts as {name!r}, because they differ only in case or spaces: rename it if it is another variant"
        for other, name in merged.items()
    ]
    kept = [(merged.get(variant, variant), seed) for variant, seed in found]
    return warnings + [
        f"{few([*map(repr, names)], 4)} count as different variants: use one spelling if they are the same"
        for names in _alike(kept, lambda name: name_key(name).rstrip(".,;"))
    ]


def label_of(name: str) -> str:
    """The name as it is written, with accents in one form (NFC) and control characters escaped."""
    return inert(unicodedata.normalize("NFC", name).strip()) or "unnamed"


def variant_named(name: str, known: Collection[str]) -> str:
    """The one of the `known` variants that a user means by this name; `name` itself if there is none, or several."""
    if name in known:
        return name
    for form in (label_of, _spelling, _former_label):
        if len(same := [variant for variant in known if form(variant) == form(label_of(name))]) == 1:
            return same[0]
    return name


def _former_label(name: str) -> str:
    """The label that earlier releases made of a name. Scripts and imported studies may still have it."""
    return re.sub(r"[^\w .,+=()%/:#-]+", "_", name).lstrip("=@. ")[:80].rstrip()


def axis_values(runs: Sequence[LoggedRun], name: str) -> list[str]:
    """The value of an axis for each run. Equal numbers get one spelling; ``1.10`` and ``0042`` stay text."""
    first: dict[str, str] = {}
    texts = [label_of(text) for text in setting(runs, name, "--axis")]
    return [first.setdefault(written(text), text) if only_spelling(text) else kept_as_text(text) for text in texts]


def _as_logged(runs: Sequence[LoggedRun], asked: Asked) -> list[tuple[str, int]]:
    named = _by_pattern(runs, asked.pattern) if asked.pattern else [of_name(run.name) for run in runs]
    variants = _variants(runs, asked.variant, [variant for variant, _ in named])
    seeds = _seeds(runs, asked.seed, [seed for _, seed in named])
    return list(zip(map(label_of, variants), seeds, strict=True))


def _merged(found: Sequence[tuple[str, int]]) -> dict[str, str]:
    """The most frequent spelling for each other one, such as ``grpo`` for ``GRPO``."""
    return {other: names[0] for names in _alike(found, _spelling) for other in names[1:]}


def _spelling(name: str) -> str:
    return " ".join(name.lower().split())


def _alike(found: Sequence[tuple[str, int]], key: Callable[[str], str]) -> list[list[str]]:
    """Groups of names with the same key, the most frequent first.

    A group in which two names have the same seed is left out: its names are meant to differ.
    """
    groups: dict[str, list[tuple[str, int]]] = {}
    for name, seed in found:
        groups.setdefault(key(name), []).append((name, seed))
    distinct = [group for group in groups.values() if len(set(group)) == len({seed for _, seed in group})]
    counted = [Counter(name for name, _ in group) for group in distinct]
    return [[name for name, _ in names.most_common()] for names in counted if len(names) > 1]


def _variants(runs: Sequence[LoggedRun], asked: str | None, named: Sequence[str | None]) -> list[str]:
    if asked is not None:
        return setting(runs, asked, "--variant")
    if all(known := _known(runs, VARIANTS[:1])):
        return known
    if all(named) and len(set(named)) > 1:
        return [str(name) for name in named]
    for name in (*VARIANTS[1:], "group"):  # "group" is a tag of W&B
        if all(known := _known(runs, (name,))) and (len(set(known)) > 1 or not all(named)):
            return known
    if all(named):
        return [str(name) for name in named]
    run = next(run for run, name in zip(runs, named, strict=True) if not name)
    raise ConfigError(
        f"{run.source}: the variant of the run {run.name!r} is not known: name a column or parameter with --variant, "
        f"or give --pattern '{{variant}}-s{{seed}}'{_there(runs)}"
    )


def _seeds(runs: Sequence[LoggedRun], asked: str | None, named: Sequence[str | None]) -> list[int]:
    if asked is not None:
        return _numbers(runs, setting(runs, asked, "--seed"))
    exact = _known(runs, SEEDS[:1])
    if all(exact) and (len(set(exact)) > 1 or not all(named)):
        return _numbers(runs, exact)
    if all(named):
        return [int(str(seed)) for seed in named]
    for name in SEEDS[1:]:
        if all(known := _known(runs, (name,))):
            return _numbers(runs, known)
    run = next(run for run, seed in zip(runs, named, strict=True) if not seed)
    raise ConfigError(
        f"{run.source}: no seed found for the run {run.name!r}: name a column or parameter with --seed, or give "
        f"--pattern '{{variant}}-s{{seed}}'{_there(runs)}"
    )


def _known(runs: Sequence[LoggedRun], names: Iterable[str]) -> list[str]:
    """For each run, the setting whose name ends in one of `names`; "" if there is none, or no unique value."""
    wanted = {name.lower() for name in names}
    return [_value(run.settings, wanted) or _value(run.tags, wanted) for run in runs]


def _value(settings: Mapping[str, str], wanted: set[str]) -> str:
    exact = {value for key, value in settings.items() if key.lower() in wanted}
    found = exact or {value for key, value in settings.items() if re.split(r"[./]", key.lower())[-1] in wanted}
    return found.pop() if len(found) == 1 else ""


def setting(runs: Sequence[LoggedRun], name: str, option: str) -> list[str]:
    found = []
    for run in runs:
        value = run.settings.get(name) or run.tags.get(name)
        if not value:
            known = sorted({key for each in runs for key in (*each.settings, *each.tags)})
            if name in known:
                raise ConfigError(f"{run.source}: the run {run.name!r} has no {name!r} ({option})")
            raise ConfigError(f"{option} {name}: no such column or parameter{nearest(name, known, 3)}{_there(runs)}")
        found.append(value)
    return found


def _numbers(runs: Sequence[LoggedRun], texts: Sequence[str]) -> list[int]:
    seeds = []
    for run, text in zip(runs, texts, strict=True):
        found = re.fullmatch(r"\s*[^\d\s-]*[-_= ]?(\d+)(?:\.0+)?\s*", text)
        if found is None:
            raise ConfigError(f"{run.source}: seed {text!r} of the run {run.name!r} must be a whole number")
        seeds.append(int(found[1]))
    return seeds


def _by_pattern(runs: Sequence[LoggedRun], pattern: str) -> list[tuple[str | None, str | None]]:
    """Reads variant and seed with the user's pattern. Other parts in braces, such as ``{date}``, are skipped."""
    parts = re.split(r"\{(\w*)\}", pattern)
    if not {"variant", "seed"} & set(parts[1::2]):
        raise ConfigError(f"--pattern {pattern!r} must hold {{variant}} or {{seed}}, as in '{{variant}}-s{{seed}}'")
    if len({*parts[1::2]} - {""}) < len([name for name in parts[1::2] if name]):
        raise ConfigError(f"--pattern {pattern!r} names a part twice: use each name once")
    groups = {"variant": "(?P<variant>.+?)", "seed": r"(?P<seed>\d+)"}
    expression = re.compile(
        "".join(groups.get(part, ".*?") if place % 2 else re.escape(part) for place, part in enumerate(parts))
    )
    found = []
    for run in runs:
        match = expression.fullmatch(run.name)
        if match is None:
            raise ConfigError(f"{run.source}: the run's name {run.name!r} does not match --pattern {pattern!r}")
        groups_found = match.groupdict()
        found.append((groups_found.get("variant"), groups_found.get("seed")))
    return found


def of_name(name: str) -> tuple[str | None, str | None]:
    """Converts ``grpo-s0``, ``seed=0/grpo`` and ``grpo_0`` to ("grpo", "0"). A name without a seed is the variant."""
    plain = _STAMP.sub("", name)
    match = _NAMED_SEED.search(plain) or _BARE_SEED.search(plain)
    if match is None:
        return plain.strip(_ENDS) or None, None
    rest = plain[: match.start()].rstrip(_ENDS), plain[match.end() :].lstrip(_ENDS)
    return "-".join(filter(None, rest)) or None, match[1]


def _there(runs: Sequence[LoggedRun], most: int = 12) -> str:
    names = list(dict.fromkeys(key for run in runs for key in (*run.settings, *run.tags)))
    return f"; there are {few(names, most)}" if names else ""
