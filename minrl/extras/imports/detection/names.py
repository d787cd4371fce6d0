"""Reads variant, seed, step, split and benchmark from the names of runs or the paths of their files.

All names of one form are read together, because only the comparison shows what a number means.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from minrl.analysis.measures.name_words import (
    BASELINE_WORDS,
    BENCHMARK_NAME,
    COMMON_SEEDS,
    FINAL_WORDS,
    GENERIC_WORDS,
    REPEAT_PREFIX,
    SPLIT_WORDS,
    WORD_END,
    WORD_START,
    has_word,
    join_with_slashes,
    split_words,
)
from minrl.analysis.measures.variant_names import list_non_generic_words
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated
from minrl.extras.imports.groups import group_into_sets
from minrl.extras.imports.pieces import ImportNote

_SEPARATORS = "-_./,: "
_DATE = r"20\d\d-?[01]\d-?[0-3]\d"
TIMESTAMP = re.compile(rf"(?<!\d){_DATE}(?:[-_T. ]?\d\d[-_:.]?\d\d(?:[-_:.]?\d\d(?:\.\d+)?)?)?(?!\d)")
_SEED = re.compile(WORD_START + r"seed[-_=: ]?(\d+)" + WORD_END, re.IGNORECASE)
_S_NUMBER = re.compile(WORD_START + r"s[-_=]?(\d+)(?!\.\d)" + WORD_END, re.IGNORECASE)
_STEP = re.compile(
    WORD_START
    + r"(?:(?:global[-_]?)?step|checkpoint|ckpt|iter(?:ation)?)[-_= ]?(\d+)(?!\.\d)"
    + WORD_END
    + r"|^(\d+0)$",
    re.I,
)
_FINAL = re.compile(WORD_START + rf"(?:{'|'.join(sorted(FINAL_WORDS))})(?:[-_]model)?" + WORD_END, re.IGNORECASE)
_TRAILING_NUMBER = re.compile(
    r"(?:^|(?<!\de)[-_ ]|(?<!\d)\.|#)(?:(?P<repeat>run|rep|repeat|trial|r)[-_ ]?)?(?P<number>\d{1,6})$", re.IGNORECASE
)
_REPEAT = re.compile(r"(.+)[-_ /]" + REPEAT_PREFIX + r"(\d{1,3})", re.IGNORECASE)
_TRAILING_DIGITS = re.compile(r"(?<=[-_ @])(\d+)$")
_ID = re.compile(r"(.+)[-_/]((?=[a-z]*\d)[a-z\d]{5,}|[a-z]{8})")
_SETTING_SUFFIX = re.compile(
    WORD_START
    + r"(lr|k|n|g|t|v|bs|beta|alpha|kl|eps|clip|temp|rank|size|group|epochs?|stage|level|len|noise|lambda|exp)$",
    re.IGNORECASE,
)
KEEP_NAMES_OPTION = ("--pattern", "{variant}")


@dataclass
class ParsedRunName:
    """The name of a run during parsing. `parts` are its folders and its base name.

    Seed, step and benchmark may come from the content. is_numbered: `seed` only numbers repeats, as in ``run2``.
    """

    parts: list[str]
    seed: int | None = None
    step: int | None = None
    split: str = ""
    benchmark: str = ""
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


def parse_run_names(names: Sequence[ParsedRunName], has_steps: bool, are_paths: bool) -> list[ImportNote]:
    """Leaves only the variant in the parts of each name. Returns notes on numbers that may mean something else."""
    notes = []
    _strip_logged_steps(names)
    _strip_timestamps(names)
    for name in names:
        if (seed := name.pop_match(_SEED, "-")) is not None:
            name.seed = int(seed)
        if not has_steps and (step := name.pop_match(_STEP)) is not None:
            name.step = int(step)
    if any(name.step is not None for name in names):
        for name in names:
            if name.step is None:
                name.pop_match(_FINAL)
    notes += _extract_short_seed_or_step(names, has_steps)
    if not has_steps:
        _extract_benchmarks(names)
    if are_paths:
        _strip_generic_words(names, only_whole=has_steps and all(name.seed is not None for name in names))
        _strip_shared_path_parts(names)
        _strip_repeated_words(names)
    _strip_shared_path_parts(names)
    notes += _strip_run_ids(names) + (_extract_trailing_numbers(names, has_steps) or _extract_repeat_numbers(names))
    _strip_shared_path_parts(names)
    return notes


def _strip_timestamps(names: Sequence[ParsedRunName]) -> None:
    """Removes start times. Dates stay if they separate groups of seeds that otherwise have the same names."""
    copies = [ParsedRunName(list(name.parts)) for name in names]
    stamps = [copy.pop_match(TIMESTAMP) or "" for copy in copies]
    are_dates = all(re.fullmatch(_DATE, stamp) and stamps.count(stamp) > 1 for stamp in stamps)
    has_seeds = all(_SEED.search(name.text) or _S_NUMBER.search(name.text) for name in names)
    if not (are_dates and has_seeds and len({copy.text for copy in copies}) < len({name.text for name in names})):
        for name, copy in zip(names, copies, strict=True):
            name.parts = copy.parts


def _strip_run_ids(names: Sequence[ParsedRunName]) -> list[ImportNote]:
    """Removes the last word if it is different for every run, and the rest are variants with several seeds."""
    matches = [match for name in names if name.seed is not None and (match := _ID.fullmatch(name.text))]
    stems = {match[1] for match in matches}
    runs = {(name.text, name.seed) for name in names}
    are_ids = len(matches) == len(names) and len({match[2] for match in matches}) == len(runs)
    if not are_ids or not 1 < len(stems) <= len(runs) / 2:
        return []
    if len({(match[1], name.seed) for match, name in zip(matches, names, strict=True)}) < len(runs):
        return []
    for name, match in zip(names, matches, strict=True):
        name.parts = match[1].split("/")
    return [ImportNote(f"ids such as {matches[0][2]} are no part of the variants", "To keep them", KEEP_NAMES_OPTION)]


def _strip_logged_steps(names: Sequence[ParsedRunName]) -> None:
    """Removes a number such as ``s12`` if in most names it equals the step in the file, and so is not a seed."""
    for pattern in (_S_NUMBER, _TRAILING_DIGITS):
        copies = [ParsedRunName(list(name.parts)) for name in names]
        fits = [
            name.step is not None and copy.pop_match(pattern) == str(name.step)
            for name, copy in zip(names, copies, strict=True)
        ]
        if 2 * sum(fits) > len(names):
            for name, copy, fit in zip(names, copies, fits, strict=True):
                name.parts = copy.parts if fit else name.parts


def _group_numbers_by_stem(
    names: Sequence[ParsedRunName], split: Callable[[ParsedRunName], tuple[str, int] | None]
) -> dict[str, list[int]]:
    return {stem: sorted(numbers) for stem, numbers in group_into_sets(filter(None, map(split, names))).items()}


def _look_like_steps(by_stem: dict[str, list[int]], min_count: int) -> bool:
    """Whether the numbers of each name are evenly spaced, and too far apart for seeds."""
    series = [numbers for numbers in by_stem.values() if len(numbers) >= min_count]
    gaps = [{second - first for first, second in pairwise(numbers)} for numbers in series]
    are_even = all(
        len(gap) == 1 and min(gap) > 1 and numbers[0] % min(gap) == 0 for gap, numbers in zip(gaps, series, strict=True)
    )
    return are_even and 2 * len(series) > len(by_stem)


def _extract_short_seed_or_step(names: Sequence[ParsedRunName], has_steps: bool) -> list[ImportNote]:
    """Reads ``s3`` as a seed, or in evaluations of evenly spaced checkpoints as a step."""

    def split(name: ParsedRunName) -> tuple[str, int] | None:
        copy = ParsedRunName(list(name.parts))
        return (copy.text, int(number)) if (number := copy.pop_match(_S_NUMBER)) is not None else None

    by_stem = _group_numbers_by_stem(names, split)
    as_steps = not has_steps and all(name.step is None for name in names) and _look_like_steps(by_stem, 4)
    for name in names:
        copy = ParsedRunName(list(name.parts))
        if (number := copy.pop_match(_S_NUMBER, "-")) is None:
            continue
        if as_steps:
            name.parts, name.step = copy.parts, int(number)
        elif name.seed is None or not any(map(_SEED.search, name.raw)):
            name.parts, name.seed = copy.parts, int(number)
    examples = join_truncated([f"s{number}" for number in next(iter(by_stem.values()), [])], 4)
    if as_steps:
        other = _suggest_pattern_option(names, _S_NUMBER, "seed")
        question = f"are {examples} in the names steps, or seeds?"
        return [ImportNote(f"{examples} in the names count as steps", "If they are seeds", other, question=question)]
    if len(by_stem) == 1 and len({name.text for name in names}) == 1 < len(names):
        return [ImportNote(f"{examples} in the names count as seeds", "If they are variants", KEEP_NAMES_OPTION)]
    return []


def _suggest_pattern_option(
    names: Sequence[ParsedRunName], number: re.Pattern[str], field_name: str
) -> tuple[str, ...]:
    """The option that reads the last number of this form in the names as this field."""
    for name in names:
        for index in reversed(range(len(name.raw))):
            if matches := list(number.finditer(name.raw[index])):
                match = matches[-1]
                part = name.raw[index]
                start = match.start()
                if number is _S_NUMBER:
                    start = max(0, start - 1)
                prefix = part[: match.end()].rstrip("0123456789")[start:]
                if match.start() == 0 and prefix[:1] not in tuple(_SEPARATORS):
                    prefix = f"/{prefix}"
                rest = "{}" if index + 1 < len(name.raw) or match.end() < len(part) else ""
                return "--pattern", f"{{variant}}{prefix}{{{field_name}}}{rest}"
    return KEEP_NAMES_OPTION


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


def _strip_generic_words(names: Sequence[ParsedRunName], only_whole: bool) -> None:
    """Removes words such as ``metrics``, and records the split that they name.

    only_whole: removes only parts that have no other word, so ``grpo_results`` stays.
    """
    generic = rf"(?:{'|'.join(sorted(GENERIC_WORDS, key=len, reverse=True))})"
    whole = re.compile(rf"(?:{generic}[-_. ]*)+", re.IGNORECASE)
    ends = re.compile(rf"^(?:{generic}[-_. ]+)+|(?:[-_. ]+{generic})+$", re.IGNORECASE)
    for name in names:
        words = [word for part in name.parts for word in split_words(part)]
        name.split = next(
            (word for word in reversed(words) if word in SPLIT_WORDS), "train" if "rollout" in words else ""
        )
        parts = [part if only_whole else ends.sub("", part) for part in name.parts if not whole.fullmatch(part)]
        if any(parts) or name.seed is None or len(name.raw) > 1:
            name.parts = [part for part in parts if part]
        else:  # a variant called train
            name.split = ""


def _strip_repeated_words(names: Sequence[ParsedRunName]) -> None:
    """Keeps only one of a file and its folder if both have the same words."""
    in_folder = group_into_sets((tuple(name.parts[:-1]), name.parts[-1] if name.parts else "") for name in names)
    for name in names:
        if len(name.parts) > 1:
            folder, file = (set(split_words(part)) for part in name.parts[-2:])
            if len(in_folder[tuple(name.parts[:-1])]) == 1 and folder & file and len(in_folder) > 1:
                del name.parts[-1]
            elif folder <= file:
                del name.parts[-2]


def _strip_shared_path_parts(names: Sequence[ParsedRunName]) -> None:
    """Removes folders and files that all names have in common."""
    for name in names:
        name.parts = [part for part in name.parts if part]
    if len({name.text for name in names}) > 1:
        for end in (0, -1):
            while all(len(name.parts) > 1 for name in names) and len({name.parts[end] for name in names}) == 1:
                for name in names:
                    del name.parts[end]


def _extract_trailing_numbers(names: Sequence[ParsedRunName], has_steps: bool) -> list[ImportNote]:
    """Reads a number at the end as the seed if all variants have the same small ones, or as evenly spaced steps."""
    trained = [
        name for name in names if _split_trailing_number(name) or not has_word(name.text, BASELINE_WORDS | {"sft"})
    ]
    ends = list(filter(None, map(_split_trailing_number, trained)))
    by_stem = _group_numbers_by_stem(trained, _split_trailing_number)
    if len(ends) < len(trained) or not any(len(numbers) > 1 for numbers in by_stem.values()):
        return []
    numbers = next(iter(by_stem.values()))
    is_recorded = all(name.seed == number for name, (_, number) in zip(trained, ends, strict=True))
    as_seeds = is_recorded or _end_in_seeds(trained, by_stem)
    if not as_seeds and (has_steps or not _end_in_steps(names, by_stem)):
        return (
            [_make_unused_numbers_note(names, numbers)]
            if _stems_share_numbers(by_stem) and len(trained) == len(names)
            else []
        )
    for name, (stem, number) in zip(trained, ends, strict=True):
        name.is_numbered = as_seeds and not is_recorded and _has_repeat_suffix(name)
        name.parts = stem.split("/")
        name.seed, name.step = (number, name.step) if as_seeds else (name.seed, number)
    return [] if is_recorded else [_make_used_numbers_note(trained, numbers, as_seeds)]


def _split_trailing_number(name: ParsedRunName) -> tuple[str, int] | None:
    """The name without the number at its end, and this number. None if it has none, or it is a setting's value."""
    if not name.parts or not (match := _TRAILING_NUMBER.search(name.parts[-1])):
        return None
    stem = join_with_slashes(*name.parts[:-1], name.parts[-1][: match.start()].rstrip(_SEPARATORS))
    return None if _SETTING_SUFFIX.search(stem) and not match["repeat"] else (stem, int(match["number"]))


def _stems_share_numbers(by_stem: dict[str, list[int]]) -> bool:
    return len(by_stem) > 1 and len(set(map(tuple, by_stem.values()))) == 1


def _end_in_seeds(names: Sequence[ParsedRunName], by_stem: dict[str, list[int]]) -> bool:
    if len({name.seed for name in names}) > 1 or len(by_stem) < 2:
        return False
    numbers = next(iter(by_stem.values()))
    are_usual = not look_like_setting_values(numbers) and all(
        number < 100 or number in COMMON_SEEDS for number in numbers
    )
    return all(map(_has_repeat_suffix, names)) or (_stems_share_numbers(by_stem) and are_usual)


def _end_in_steps(names: Sequence[ParsedRunName], by_stem: dict[str, list[int]]) -> bool:
    are_round = all(number % 10 == 0 for numbers in by_stem.values() for number in numbers)
    return are_round and all(name.step is None for name in names) and _look_like_steps(by_stem, 3)


def _make_unused_numbers_note(names: Sequence[ParsedRunName], numbers: Sequence[int]) -> ImportNote:
    examples = f"{join_truncated(list(map(str, numbers)), 4)} in the names"
    options = _suggest_pattern_option(names, _TRAILING_NUMBER, "seed")
    return ImportNote(f"{examples} count as parts of the variants", "If they are seeds", options)


def _make_used_numbers_note(names: Sequence[ParsedRunName], numbers: Sequence[int], as_seeds: bool) -> ImportNote:
    examples = f"{join_truncated(list(map(str, numbers)), 4)} in the names"
    are_repeats = any(name.is_numbered for name in names)
    if are_repeats:
        meaning = "repeats"
    elif as_seeds:
        meaning = "seeds"
    else:
        meaning = "steps"
    are_usual = numbers[-1] - numbers[0] < len(numbers) or set(numbers) <= {0, 1, *COMMON_SEEDS}
    question = (
        f"are {examples} seeds, or values of a setting?" if as_seeds and not are_repeats and not are_usual else ""
    )
    return ImportNote(f"{examples} count as {meaning}", "If they are not", KEEP_NAMES_OPTION, question=question)


def _extract_repeat_numbers(names: Sequence[ParsedRunName]) -> list[ImportNote]:
    """Reads ``run1`` and ``run2`` as repeats if other variants have no such names."""
    matches = [(name, match) for name in names if name.seed is None and (match := _REPEAT.fullmatch(name.text))]
    others = {name.text for name in names if name.seed is not None or not _REPEAT.fullmatch(name.text)}
    numbers = group_into_sets((match[1], int(match[2])) for _, match in matches)
    stems = {
        stem for stem, stem_numbers in numbers.items() if len(stem_numbers) > 1 and min(stem_numbers) <= 1
    } - others
    if not stems or len(numbers) + len(others) < 2:
        return []
    for name, match in (pair for pair in matches if pair[1][1] in stems):
        name.parts, name.seed, name.is_numbered = match[1].split("/"), int(match[2]), True
    return [
        ImportNote(
            f"the numbered runs of {join_truncated(sorted(stems), 4)} count as repeats",
            "If they are not",
            KEEP_NAMES_OPTION,
        )
    ]


def _has_repeat_suffix(name: ParsedRunName) -> bool:
    """Whether the name ends like ``run2``."""
    return bool(name.parts and (match := _TRAILING_NUMBER.search(name.parts[-1])) and match["repeat"])


def look_like_setting_values(numbers: Sequence[int]) -> bool:
    """Whether they look like sizes (4, 8, 16) or like steps (10, 20, 30)."""
    are_sizes = max(numbers) >= 4 and all(number & (number - 1) == 0 for number in numbers)
    return are_sizes or all(number % 5 == 0 for number in numbers)


# --- --pattern --------------------------------------------------------------------------------------------------------


_FIELD_REGEXES = {"variant": r".+?", "seed": r"\d+", "step": r"\d+", "benchmark": r"[^/]+?", "split": r"[^/]+?"}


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
        name.split = values.get("split", "")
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
