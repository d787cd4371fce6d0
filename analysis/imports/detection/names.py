"""Reads variant, seed, step, split and benchmark from the names of runs or the paths of their files.

A number has a meaning only if the name states it, as in ``seed3`` or ``checkpoint-100``.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field

from minrl.analysis.imports.groups import group_into_sets
from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    FINAL_WORDS,
    GENERIC_WORDS,
    SPLIT_WORDS,
    WORD_END,
    WORD_START,
    join_with_slashes,
    split_words,
)
from minrl.analysis.measures.variant_names import list_non_generic_words
from minrl.core.errors import ConfigError

_SEPARATORS = "-_./,: "
TIMESTAMP = re.compile(r"(?<!\d)20\d\d-?[01]\d-?[0-3]\d(?:[-_T. ]?\d\d[-_:.]?\d\d(?:[-_:.]?\d\d(?:\.\d+)?)?)?(?!\d)")
# A number that its name calls a seed or a step is no date.
_NOT_AFTER = "".join(f"(?<!{start})(?<!{start}[-_=: ])" for start in ("seed", "step", rf"{WORD_START}s"))
_START_TIME = re.compile(_NOT_AFTER + TIMESTAMP.pattern, re.IGNORECASE)
_NUMBER = r"[-_=: ]?(\d{1,18})(?!\.\d)" + WORD_END
# How a model was evaluated. A log of training may also have the second kind as its settings.
_SHOTS = r"(?:\d+|zero|one|two|three|four|five|eight|few)[-_ ]?shots?|(?:n|num)?_?(?:few)?shots?[-_=]?\d+|fs\d+"
_SAMPLING = (
    r"greedy|sampled|(?:temp|temperature|top[-_]?[pk])[-_=]?\d+(?:[._p]\d+)?|t=?\d[.p]\d+|(?:no[-_]?)?(?:cot|think|thinking)"
    r"|(?:maj|pass|avg|mean|bon|best[-_]?of)(?:@|_at_|[-_])?\d+|(?:no[-_]?)?chat[-_]?template"
    r"|max[-_]?(?:new[-_]?)?(?:len|length|tok(?:en)?s?|gen)[-_=]?\d+k?"
)
SHOTS = re.compile(f"{WORD_START}(?:{_SHOTS}){WORD_END}", re.IGNORECASE)
CONDITION = re.compile(f"{WORD_START}(?:{_SHOTS}|{_SAMPLING}){WORD_END}", re.IGNORECASE)
SEED = re.compile(WORD_START + "seed" + _NUMBER, re.IGNORECASE)
SHORT_SEED = re.compile(WORD_START + "s" + _NUMBER, re.IGNORECASE)
_REPEAT = re.compile(WORD_START + r"(?:run|rep|repeat|trial)[-_ ]?(\d{1,3})$", re.IGNORECASE)
_STEP = re.compile(WORD_START + r"(?:(?:global[-_]?)?step|checkpoint|ckpt|iter(?:ation)?)" + _NUMBER, re.IGNORECASE)
_GENERIC = rf"(?:{'|'.join(sorted(GENERIC_WORDS, key=len, reverse=True))})"
_GENERIC_PART = re.compile(rf"(?:{_GENERIC}(?:[-_. ]+|$))+", re.IGNORECASE)
_GENERIC_START = re.compile(rf"^(?:{_GENERIC}[-_. ]+)+", re.IGNORECASE)
_GENERIC_END = re.compile(rf"(?:[-_. ]+{_GENERIC})+$", re.IGNORECASE)
_FINAL = re.compile(WORD_START + rf"(?:{'|'.join(sorted(FINAL_WORDS))})(?:[-_]model)?" + WORD_END, re.IGNORECASE)
KEEP_NAMES_OPTION = ("--pattern", "{variant}")


@dataclass
class ParsedRunName:
    """The name of a run during parsing. `parts` are its folders and its base name.

    The benchmark may come from the content. is_numbered: `seed` only numbers repeats, as in ``run2``.
    """

    parts: list[str]
    seed: int | None = None
    step: int | None = None
    split: str = ""
    benchmark: str = ""
    condition: str = ""
    is_numbered: bool = False
    raw: tuple[str, ...] = field(init=False)

    def __post_init__(self) -> None:
        self.raw = tuple(self.parts)

    @property
    def text(self) -> str:
        return join_with_slashes(*self.parts)

    def pop_match(self, pattern: re.Pattern[str], separator: str | None = None) -> str | None:
        """Removes the last match and those like it from the parts, and returns its number or its text."""
        matches = [(index, match) for index, part in enumerate(self.parts) for match in pattern.finditer(part)]
        values = [next(filter(None, match.groups()), match[0]) for _, match in matches]
        last_of_part = {
            index: match for (index, match), value in zip(matches, values, strict=True) if value == values[-1]
        }
        for index, match in last_of_part.items():
            before = self.parts[index][: match.start()]
            after = self.parts[index][match.end() :].lstrip(_SEPARATORS)
            joiner = separator or before[len(before.rstrip(_SEPARATORS)) :][:1]
            if before.endswith(("(", "[")) and after.startswith((")", "]")):
                before, after = before[:-1], after[1:].lstrip(_SEPARATORS)
            self.parts[index] = joiner.join(filter(None, (before.rstrip(_SEPARATORS), after)))
        return values[-1] if values else None


def parse_run_names(names: Sequence[ParsedRunName], has_steps: bool, are_paths: bool) -> None:
    """Leaves only the variant in the parts of each name. has_steps: the runs have curves, so names have no step."""
    for name in names:
        name.pop_match(_START_TIME)
        if (seed := name.pop_match(SEED, "-") or name.pop_match(SHORT_SEED, "-")) is not None:
            name.seed = int(seed)
        if not has_steps and (step := name.pop_match(_STEP)) is not None:
            name.step = int(step)
    if any(name.step is not None for name in names):
        for name in names:
            if name.step is None:
                name.pop_match(_FINAL)
    if not has_steps:
        _extract_benchmarks(names)
    _extract_conditions(names, SHOTS if has_steps else CONDITION)
    if are_paths:
        _strip_generic_words(names)
    _extract_repeats(names)
    _strip_shared_path_parts(names)


def _extract_repeats(names: Sequence[ParsedRunName]) -> None:
    """Reads the numbers of ``grpo_run1`` and ``grpo/run2`` as repeats. A name that is only ``run1`` stays."""
    for name in names:
        copy = ParsedRunName(list(name.parts))
        if name.seed is None and (number := copy.pop_match(_REPEAT)) is not None and copy.text:
            name.parts, name.seed, name.is_numbered = copy.parts, int(number), True


def _strip_generic_words(names: Sequence[ParsedRunName]) -> None:
    """Removes folders and words such as ``metrics``, and records the split that they name.

    A word that is part of a longer name goes only if all names have such a word there.
    """
    original = [split_words(name.text) for name in names]
    for name in names:
        parts = [part for part in name.parts if part and not _GENERIC_PART.fullmatch(part)]
        if parts or name.seed is None or len(name.raw) > 1:  # otherwise it is a variant called train
            name.parts = parts
    for end in (_GENERIC_START, _GENERIC_END):
        if all(name.parts and end.search(name.parts[-1]) for name in names):
            for name in names:
                name.parts[-1] = end.sub("", name.parts[-1])
    for name, words in zip(names, original, strict=True):
        name.parts = list(dict.fromkeys(name.parts))  # as in grpo/grpo.csv
        removed = [word for word in words if word not in split_words(name.text)]
        name.split = next((word for word in reversed(removed) if word in SPLIT_WORDS), "")
        if not name.split and "rollout" in removed:
            name.split = "train"


def _extract_benchmarks(names: Sequence[ParsedRunName]) -> None:
    """Moves benchmarks out of the names if a run then has several, as with ``grpo_gsm8k`` and ``grpo_math``."""
    copies = [ParsedRunName(list(name.parts)) for name in names]
    for name, copy in zip(names, copies, strict=True):
        benchmark_regex = (
            re.compile(WORD_START + f"({re.escape(name.benchmark)})" + WORD_END, re.I) if name.benchmark else None
        )
        in_name = (benchmark_regex and copy.pop_match(benchmark_regex)) or copy.pop_match(BENCHMARK_NAME)
        copy.benchmark = name.benchmark or (in_name or "").lower()
    runs = [(list_non_generic_words(copy.text), name.seed) for name, copy in zip(names, copies, strict=True)]
    by_run = group_into_sets(zip(runs, (copy.benchmark for copy in copies), strict=True))
    if any(len(benchmarks - {""}) > 1 for benchmarks in by_run.values()):
        for name, copy in zip(names, copies, strict=True):
            name.parts, name.benchmark = copy.parts, copy.benchmark


def _extract_conditions(names: Sequence[ParsedRunName], pattern: re.Pattern[str]) -> None:
    """Moves words such as ``5shot`` out of the names if all have one, and a run then has several."""
    copies = [ParsedRunName(list(name.parts)) for name in names]
    conditions = [copy.pop_match(pattern) or "" for copy in copies]
    by_run = group_into_sets(zip((copy.text for copy in copies), conditions, strict=True))
    if all(conditions) and len(by_run) > 1 and any(len(found) > 1 for found in by_run.values()):
        for name, copy, condition in zip(names, copies, conditions, strict=True):
            name.parts, name.condition = copy.parts, condition


def _strip_shared_path_parts(names: Sequence[ParsedRunName]) -> None:
    """Removes folders and files that all names have in common."""
    for name in names:
        name.parts = [part for part in name.parts if part]
    if len({name.text for name in names}) > 1:
        for end in (0, -1):
            while all(len(name.parts) > 1 for name in names) and len({name.parts[end] for name in names}) == 1:
                for name in names:
                    del name.parts[end]


# --- --pattern --------------------------------------------------------------------------------------------------------


_FIELD_REGEXES = {"variant": r".+?", "seed": r"\d+", "step": r"\d+"}
_FIELD_REGEXES |= dict.fromkeys(("benchmark", "split", "condition"), r"[^/]+?")


def parse_names_with_pattern(names: Sequence[ParsedRunName], pattern: str) -> bool:
    """Reads the names with the user's pattern. Other fields, such as ``{date}``, are skipped.

    Returns False if no name matches. Raises `ConfigError` if only some do, or if the pattern is not valid.
    """
    parts = re.split(r"\{(\w*)\}", pattern)
    fields = [name for name in parts[1::2] if name]
    if not set(_FIELD_REGEXES) & set(fields):
        raise ConfigError(f"--pattern {pattern!r} must hold {{variant}} or {{seed}}, as in '{{variant}}-s{{seed}}'")
    if len(set(fields)) < len(fields):
        raise ConfigError(f"--pattern {pattern!r} names a part twice: use each name once")
    groups = {name: f"(?P<{name}>{form})" for name, form in _FIELD_REGEXES.items()} | {"": r"(?:\D.*)?"}
    expression = re.compile(
        "".join(groups.get(part, ".*?") if index % 2 else re.escape(part) for index, part in enumerate(parts))
    )
    matches = [next(filter(None, map(expression.fullmatch, forms)), None) for forms in _list_match_candidates(names)]
    if not any(matches):
        return False
    for name, match in zip(names, matches, strict=True):
        if match is None:
            raise make_pattern_mismatch_error("/".join(name.raw), pattern)
        values = match.groupdict()
        name.parts = [values.get("variant") or ""]
        name.seed = int(values["seed"]) if "seed" in values else name.seed
        name.step = int(values["step"]) if "step" in values else name.step
        name.split, name.condition = values.get("split", ""), values.get("condition", "")
        name.benchmark = values.get("benchmark", name.benchmark)
    return True


def make_pattern_mismatch_error(name: str, pattern: str) -> ConfigError:
    return ConfigError(f"the run's name {name!r} does not match --pattern {pattern!r}")


def _list_match_candidates(names: Sequence[ParsedRunName]) -> list[list[str]]:
    """The texts to try for each name: first without the folders and files that all have, then with them."""
    copies = [ParsedRunName(list(name.raw)) for name in names]
    _strip_shared_path_parts(copies)
    return [
        [copy.text, *("/".join(name.raw[start:]) for start in reversed(range(len(name.raw))))]
        for name, copy in zip(names, copies, strict=True)
    ]
