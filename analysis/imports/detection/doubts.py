"""Collects the open questions of a detected reading. Any of them makes the study a draft."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence

from minrl.analysis.imports.detection.account import headline_keys
from minrl.analysis.imports.detection.families import Choice, Mismatch
from minrl.analysis.imports.detection.layouts import VALUE
from minrl.analysis.imports.detection.names import are_settings
from minrl.analysis.imports.detection.placing import GENERAL
from minrl.analysis.imports.formats.sheet import shown
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Family, Note, Part, ReadingDoubt
from minrl.analysis.imports.study import Imported
from minrl.analysis.imports.words import END, START, is_result, words_of
from minrl.core.values import few

_MANY = 20  # variants with one run each; few studies train as many methods
# Parts of a name that are about the evaluation of a model, and not about its training.
_OF_EVALUATION = re.compile(
    START + r"(\d+[-_ ]?shots?|(?:few|zero)[-_ ]?shot|(?:pass|maj)[@_]\d+|(?:step|checkpoint|ckpt)[-_ ]?\d+)" + END,
    re.I,
)
_DERIVED = re.compile(r"(improvement|delta|diff|difference|gain|change|comparison)s?", re.IGNORECASE)
_NUMBER = re.compile(r"(?:^|(?<=[-_/ ]))\d{1,6}(?=$|[-_/ ])")


def doubts_of(study: Imported, choice: Choice, notes: Sequence[Note], options: ReadOptions) -> list[ReadingDoubt]:
    """All open questions. There are none about names if `--variant` or `--pattern` is set."""
    doubts = [ReadingDoubt(note.question) for note in notes if note.question]
    for family in choice.used:
        doubts += [*family.doubts, *(doubt for part in family.parts for doubt in part.doubts)]
    is_named = any(piece.variant is not None and piece.seed for part in choice.used[0].parts for piece in part.pieces)
    if not is_named and options.variant is None and options.pattern is None:
        doubts += _of_names(study, choice.used[0])
    return [*dict.fromkeys([*doubts, *_of_files(choice), *_of_headline(study, options)])]


def _of_names(study: Imported, main: Family) -> Iterator[ReadingDoubt]:
    """Asks about variants whose names may contain a seed, a step or an evaluation setting such as ``5shot``."""
    variants = sorted({cell.variant for cell in study.cells})
    for stem, (parts, full_names) in _by_stem(variants, _OF_EVALUATION).items():
        if len(parts) > 1:
            question = f"are {few(parts, 3)} in the names variants, or evaluations of one model, {stem}?"
            yield ReadingDoubt(question, full_names)
            return
    if VALUE in main.metrics and (similar := sorted(key for key in main.metrics - {VALUE} if _is_like(key, variants))):
        yield ReadingDoubt(f"the column {variants[0]} is a variant. Is {similar[0]} one, too, or a metric?")
    if derived := next((name for name in variants if _DERIVED.fullmatch(name)), None):
        yield ReadingDoubt(f"is {derived} a variant, or calculated from the others?", (derived,))
    if not study.cells[0].is_alone:
        return
    numbers = [sorted(map(int, parts)) for parts, _ in _by_stem(variants, _NUMBER).values()]
    are_shared = len(numbers) > 1 and len(numbers[0]) > 2 and all(of_stem == numbers[0] for of_stem in numbers)
    if are_shared and not are_settings(numbers[0]):
        yield ReadingDoubt(f"every variant has {few([*map(str, numbers[0])], 4)} in its names. Are they seeds?")
    elif len(variants) > _MANY and main.parts[0].columns.get("variant") != "variant":
        question = f"are there {len(variants)} variants with one run each, or do their names include seeds or steps?"
        yield ReadingDoubt(question)


def _is_like(column: str, variants: Sequence[str]) -> bool:
    return any({*words_of(column)} & {*words_of(name)} for name in variants)


def _by_stem(variants: Sequence[str], part: re.Pattern[str]) -> dict[str, tuple[list[str], tuple[str, ...]]]:
    """Groups the variants by their name without the last match of `part`. Returns the matches and the full names.

    For example, ``grpo_1shot`` and ``grpo_5shot`` have the stem ``grpo``.
    """
    by_stem: dict[str, dict[str, str]] = defaultdict(dict)
    for name in variants:
        if matches := [*part.finditer(name)]:
            last = matches[-1]
            by_stem[(name[: last.start()].rstrip("-_/ ") + name[last.end() :]) or name][last[0]] = name
    return {stem: (sorted(by_part), tuple(by_part.values())) for stem, by_part in by_stem.items()}


def _of_headline(study: Imported, options: ReadOptions) -> Iterator[ReadingDoubt]:
    """Asks about a main result that most variants lack."""
    are_alike = len({frozenset(cell.run.metrics) for cell in study.cells}) == 1
    main = [] if options.metrics or are_alike else headline_keys(study)
    variants = {cell.variant for cell in study.cells if cell.run.metrics}
    with_main = {cell.variant for cell in study.cells if cell.run.metrics.keys() & main}
    if main and 2 * len(with_main) < len(variants):
        question = f"only {len(with_main)} of {len(variants)} variants have {main[0]}. Is another --metric the result?"
        yield ReadingDoubt(question, tuple(sorted(variants - with_main)))


def _of_files(choice: Choice) -> Iterator[ReadingDoubt]:
    """Asks about skipped files that compare other runs. A known tool's logs win over other files without a doubt."""
    main = choice.used[0].parts[0]
    for family, why in choice.left_out:
        first = family.parts[0]
        is_rival = first.kind != "markdown" and (main.kind in GENERAL or first.kind not in GENERAL)
        compares_runs = len(family.variants) > 1 and any(map(is_result, family.metrics))
        if why == Mismatch.OTHER_NAMES and is_rival and compares_runs:
            names = few(family.variants, 3)
            question = f"{_source(first)} has results of other runs ({names}) than {_source(main)}."
            yield ReadingDoubt(f"{question} Which files are the study?")
            return


def _source(part: Part) -> str:
    return shown(part.file) + f"#{part.title}" * bool(part.title) if part.file else "a server"
