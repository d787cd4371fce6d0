"""Collects the choices of a detected reading that the files do not settle. Any of them makes the study a draft."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence

from minrl.analysis.imports.detection.account import headline_keys
from minrl.analysis.imports.detection.families import OTHER_NAMES, Choice
from minrl.analysis.imports.detection.layouts import VALUE
from minrl.analysis.imports.detection.names import are_settings
from minrl.analysis.imports.detection.placing import GENERAL
from minrl.analysis.imports.formats.sheet import shown
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Doubt, Family, Note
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


def doubts_of(study: Imported, choice: Choice, notes: Sequence[Note], options: ReadOptions) -> list[Doubt]:
    """Options that name the variants settle all questions about names."""
    found = [Doubt(each.question) for each in notes if each.question]
    found += [
        each for family in choice.used for each in (*family.doubts, *(d for it in family.parts for d in it.doubts))
    ]
    is_named = any(piece.variant is not None and piece.seed for it in choice.used[0].parts for piece in it.pieces)
    if not is_named and options.variant is None and options.pattern is None:
        found += _of_names(study, choice.used[0])
    return [*dict.fromkeys([*found, *_of_files(choice), *_of_headline(study, options)])]


def _of_names(study: Imported, main: Family) -> Iterator[Doubt]:
    """Names of single runs that contain something else than the variant."""
    variants = sorted({cell.variant for cell in study.cells})
    for stem, (parts, own) in _by_stem(variants, _OF_EVALUATION).items():
        if len(parts) > 1:
            yield Doubt(f"are {few(parts, 3)} in the names variants, or evaluations of one model, {stem}?", own)
            return
    if VALUE in main.metrics and (others := sorted(it for it in main.metrics - {VALUE} if _is_like(it, variants))):
        yield Doubt(f"the column {variants[0]} is a variant. Is {others[0]} one, too, or a metric?")
    if derived := next((name for name in variants if _DERIVED.fullmatch(name)), None):
        yield Doubt(f"is {derived} a variant, or calculated from the others?", (derived,))
    if not study.cells[0].is_alone:
        return
    numbers = [sorted(map(int, parts)) for parts, _ in _by_stem(variants, _NUMBER).values()]
    are_shared = len(numbers) > 1 and len(numbers[0]) > 2 and all(each == numbers[0] for each in numbers)
    if are_shared and not are_settings(numbers[0]):
        yield Doubt(f"every variant has {few([*map(str, numbers[0])], 4)} in its names. Are they seeds?")
    elif len(variants) > _MANY and main.parts[0].columns.get("variant") != "variant":
        yield Doubt(f"are there {len(variants)} variants with one run each, or do their names include seeds or steps?")


def _is_like(column: str, variants: Sequence[str]) -> bool:
    return any({*words_of(column)} & {*words_of(name)} for name in variants)


def _by_stem(variants: Sequence[str], part: re.Pattern[str]) -> dict[str, tuple[list[str], tuple[str, ...]]]:
    """For each name without its last such part, these parts and the whole names."""
    found: dict[str, dict[str, str]] = defaultdict(dict)
    for name in variants:
        if matches := [*part.finditer(name)]:
            last = matches[-1]
            found[(name[: last.start()].rstrip("-_/ ") + name[last.end() :]) or name][last[0]] = name
    return {stem: (sorted(own), tuple(own.values())) for stem, own in found.items()}


def _of_headline(study: Imported, options: ReadOptions) -> Iterator[Doubt]:
    """A main result that most variants lack is about a part of the study."""
    are_alike = len({frozenset(cell.run.metrics) for cell in study.cells}) == 1
    main = [] if options.metrics or are_alike else headline_keys(study)
    variants = {cell.variant for cell in study.cells if cell.run.metrics}
    having = {cell.variant for cell in study.cells if cell.run.metrics.keys() & main}
    if main and 2 * len(having) < len(variants):
        question = f"only {len(having)} of {len(variants)} variants have {main[0]}. Is another --metric the result?"
        yield Doubt(question, tuple(sorted(variants - having)))


def _of_files(choice: Choice) -> Iterator[Doubt]:
    """Other files that compare runs, too. The logs of a known tool leave no doubt about loose files next to them."""
    main = choice.used[0].parts[0]
    for family, why in choice.left:
        first = family.parts[0]
        is_rival = first.kind != "markdown" and (main.kind in GENERAL or first.kind not in GENERAL)
        if why == OTHER_NAMES and is_rival and len(family.variants) > 1 and any(map(is_result, family.metrics)):
            names = few(family.variants, 3)
            files = [
                shown(it.file) + f"#{it.title}" * bool(it.title) if it.file else "a server" for it in (first, main)
            ]
            yield Doubt(f"{files[0]} has results of other runs ({names}) than {files[1]}. Which files are the study?")
            return
