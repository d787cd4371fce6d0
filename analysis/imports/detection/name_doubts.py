"""Asks about parts of names that may be a variant, but also a seed, a step or a condition of the evaluation."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence

from minrl.analysis.imports.detection.names import CONDITION, SEED, SHORT_SEED, SHOTS
from minrl.analysis.imports.detection.parts import FileFamily, FoundPiece
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.pieces import ImportDoubt
from minrl.analysis.measures.metric_aliases import is_time_metric
from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    METRIC_WORD,
    TRAINING_SEED_COLUMNS,
    WORD_END,
    WORD_START,
    is_method_name,
    split_words,
)
from minrl.core.tables import normalize_column_name
from minrl.core.values import join_truncated

_SeedsByVariant = Mapping[str, set[int | None]]
_Form = tuple[str, ...]  # the words of a name, except one

_STATE_IT = "State it with --pattern."
_MAX_SINGLE_RUN_VARIANTS = 20  # variants with one run each; few studies train as many methods
_WORD_SEPARATOR = re.compile(r"[_/ ]+|(?<!\de)-|(?<=po)(?=\d)")  # also that in grpo2
_SPLIT = re.compile(f"{WORD_START}(?:val|valid|validation|dev|test|ood){WORD_END}", re.IGNORECASE)
_CHECKPOINT = re.compile(f"{WORD_START}(?:best(?![-_]?of)|last|final|ema){WORD_END}", re.IGNORECASE)
_EVALUATION_SEED = re.compile(
    WORD_START + r"(?:eval|evaluation|test|sample|sampling|gen|generation|decode|decoding|inference|fewshot)[-_ ]?seed",
    re.IGNORECASE,
)
# The files of several processes. Their ranks begin with 0 and 1, and those of LoRA do not.
_SHARD = re.compile(
    WORD_START + r"(?:rank[-_]?0*[01]|(?:shard|chunk|part|worker|proc|process)[-_]?\d+(?:[-_]?of[-_]?\d+)?)" + WORD_END,
    re.IGNORECASE,
)
# How people tell repeated runs apart: a number, an id or a word. A word for a rerun may also follow a seed.
_RERUN_WORD = re.compile(r"(run|rep|trial|try|take)\d+|(rerun|redo|again|retry|repeat|copy)\d*|\(\d+\)", re.IGNORECASE)
_REPEAT_WORD = re.compile(
    rf"{_RERUN_WORD.pattern}|(r|rs|sd|\w*seed|rng|job|id|no|#)?\d+|(?=.*\d[a-z].*\d)[a-z\d]{{6,}}|first|second|third",
    re.IGNORECASE,
)
_VERSION_WORD = re.compile(r"(v|exp)\d+|[a-e]", re.IGNORECASE)  # these may do so if several variants have them
# Settings of training and names of models, with their values. They are parts of a variant.
_TRAINING_SETTING = re.compile(
    WORD_START
    + r"(?:(?:no|with|wo)?[-_]?(?:lr|kl|beta|clip\w*?|eps|bs|bsz|batch|g|group|lora|rank|full|wd|ent|entropy|norm|std"
    r"|warmup|gamma|lam|lambda|alpha|penalty|token|seq|async|sync|adamw?|muon|sgd|fp\d+|bf16|instruct)[-_=]?"
    r"(?:\d[\d.p]*(?:e-?\d+)?)?|(?:qwen|llama|gemma|mistral|olmo|phi|smollm|deepseek|gpt)[-\d.]*[bm]?|[\d.]+[bm]"
    r"|\d+e-\d+)" + WORD_END,
    re.IGNORECASE,
)


def check_labels(pieces: Sequence[FoundPiece]) -> Iterator[ImportDoubt]:
    """Asks about what minrl has taken out of the names as conditions or seeds."""
    if conditions := sorted({piece.condition for piece in pieces} - {""}):
        question = (
            f"are {_format_words(conditions)} in the names conditions of the evaluation, or parts of the variants?"
        )
        yield ImportDoubt(f"{question} State it with --pattern, which has {{condition}}.")
    if any(piece.run.has_curves for piece in pieces):
        return
    if named := next(filter(None, (_EVALUATION_SEED.search(piece.label) for piece in pieces)), None):
        yield ImportDoubt(f"is {named[0]} in the names the seed of training, or only of an evaluation? {_STATE_IT}")
    seeds = sorted({piece.seed for piece in pieces if piece.seed and f"s{piece.seed}" in piece.label})
    if (
        len(seeds) > 1
        and all(seed % 5 == 0 for seed in seeds)
        and not any(SEED.search(piece.label) for piece in pieces)
    ):
        yield ImportDoubt(
            f"are {_format_words(f's{seed}' for seed in seeds)} in the names seeds, or steps? {_STATE_IT}"
        )


def check_training_seed(family: FileFamily) -> Iterator[ImportDoubt]:
    """Asks if names have several seeds, although all files have the same one in a column such as ``train_seed``."""
    column = family.parts[0].roles.get("seed", "")
    if normalize_column_name(column) in TRAINING_SEED_COLUMNS and len({piece.seed for piece in family.pieces}) > 1:
        yield ImportDoubt(
            f"all files have the same {column}. Are the seeds in the names those of training? {_STATE_IT}"
        )


def check_variant_words(pieces: Sequence[FoundPiece], are_stated: bool) -> Iterator[ImportDoubt]:
    """Asks if the variants differ in a known word for how, or on what, a model was evaluated.

    are_stated: columns give the variants and the seeds, so only shots are in doubt.
    """
    variants = list(dict.fromkeys(piece.variant for piece in pieces))
    conditions = SHOTS if are_stated or any(piece.run.has_curves for piece in pieces) else CONDITION
    meanings = {conditions: "conditions of the evaluation"}
    if not are_stated:
        meanings |= {BENCHMARK_NAME: "benchmarks", _SPLIT: "splits", _CHECKPOINT: "checkpoints"}
    for pattern, meaning in meanings.items():
        if words := _describe_differing_words(pattern, variants, counts_absence=pattern is conditions):
            question = f"the names differ in {words}. Are these parts of the variants, or {meaning}?"
            yield ImportDoubt(question if are_stated else f"{question} {_STATE_IT}")
    metrics = {key.lower() for piece in pieces for key in piece.run.metrics if not is_time_metric(key)}
    if metrics == {"value"} and not are_stated and (words := _describe_differing_words(METRIC_WORD, variants)):
        question = f"the names differ in {words}. Are these parts of the variants, or metrics?"
        yield ImportDoubt(f"{question} Name only the files of one metric, or state the variants with --pattern.")


def check_file_words(pieces: Sequence[FoundPiece]) -> Iterator[ImportDoubt]:
    """Asks if columns give the variants, and their files or headings name different benchmarks or conditions."""
    if any(piece.benchmark or piece.condition or piece.run.has_curves for piece in pieces):
        return
    labels = group_into_sets((piece.variant, piece.label) for piece in pieces)
    for pattern in (BENCHMARK_NAME, CONDITION):
        texts = (" ".join(found) for variant, found in labels.items() if not pattern.search(variant))
        if words := _describe_differing_words(pattern, texts):
            yield ImportDoubt(f"the files or headings of the variants differ in {words}. Were all evaluated alike?")


def check_name_endings(pieces: Sequence[FoundPiece]) -> Iterator[ImportDoubt]:
    """Asks if the runs' names already tell the variants apart, and other words follow, as in ``grpo_seed0/strict``."""
    split = {piece.variant: _split_off_ending(piece) for piece in pieces}
    endings = dict(split.values())
    if len(endings) < len(split) or len(set(endings.values())) < 2 or any(piece.run.has_curves for piece in pieces):
        return
    if any(ending and is_method_name(run) for run, ending in endings.items()):
        words = _format_words(sorted(set(endings.values()) - {""}))
        yield ImportDoubt(f"are {words} in the names parts of the variants, or benchmarks or conditions? {_STATE_IT}")


def _split_off_ending(piece: FoundPiece) -> tuple[str, str]:
    """The words of the variant before the seed or the first slash, and the unknown ones after it."""
    seed = SEED.search(piece.label) or SHORT_SEED.search(piece.label)
    after = split_words(piece.label[seed.end() :] if seed else piece.variant.partition("/")[2])
    start = [word for word in split_words(piece.variant) if word not in after]
    ending = " ".join(word for word in split_words(_TRAINING_SETTING.sub("", piece.variant)) if word in after)
    return " ".join(start), "" if is_method_name(ending) else ending


def _describe_differing_words(pattern: re.Pattern[str], texts: Iterable[str], counts_absence: bool = False) -> str:
    """Lists the matches, unless all texts have the same ones. counts_absence: a text without any differs, too."""
    found = {frozenset(match[0].lower() for match in pattern.finditer(text)) for text in texts}
    differ = len(found if counts_absence else found - {frozenset()}) > 1
    return _format_words(sorted(frozenset().union(*found))) if differ else ""


def check_variant_names(pieces: Sequence[FoundPiece]) -> Iterator[ImportDoubt]:
    """Asks if the names of runs may have more than a variant. Nothing but their names gives the variants."""
    seeds = group_into_sets((piece.variant, piece.seed) for piece in pieces)
    if mixed := tuple(name for name, numbers in seeds.items() if None in numbers and len(numbers) > 1):
        yield ImportDoubt(f"one result of {mixed[0]} has no seed. Is it another run, or a summary?", mixed)
    if nested := tuple(name for name in seeds if name.rpartition("/")[0] in seeds):
        yield ImportDoubt(f"{nested[0]} is in the folder of another run. Is it a variant, too?", nested)
    if len(shards := {match[0] for name in seeds for match in _SHARD.finditer(name)}) > 1:
        yield ImportDoubt(
            f"are {_format_words(sorted(shards))} in the names variants (--pattern), or shards of one run? Join shards "
            "in one file, or name their `metrics` in a study file."
        )
    further = {match[0] for name in seeds for pattern in (SEED, SHORT_SEED) if (match := pattern.search(name))}
    if len(further) > 1:
        yield ImportDoubt(
            f"the names have two seeds. Are {_format_words(sorted(further))} those of training? {_STATE_IT}"
        )
    elif len(seeds) > _MAX_SINGLE_RUN_VARIANTS and all(len(numbers) == 1 for numbers in seeds.values()):
        yield ImportDoubt(
            f"are there {len(seeds)} variants with one run each, or do their names include seeds or steps?"
        )
    elif doubt := _find_names_of_one_variant(seeds) or _find_crossed_words(pieces):
        yield doubt


def _find_names_of_one_variant(seeds: _SeedsByVariant) -> ImportDoubt | None:
    """Asks about names that differ in one word, if it may number runs, or if their seeds complement each other."""
    complementary, num_versioned = [], 0
    for form, by_name in _group_by_form(seeds).items():
        names, words = tuple(by_name), list(filter(None, by_name.values()))
        recorded = [seed for name in names for seed in seeds[name]]
        is_numbered = all(map(_REPEAT_WORD.fullmatch if form else str.isdecimal, words))
        num_versioned += (is_versioned := bool(form) and all(map(_VERSION_WORD.fullmatch, words)))
        is_rerun = bool(form) and all(map(_RERUN_WORD.fullmatch, words))
        if is_rerun or (set(recorded) == {None} and (is_numbered or (is_versioned and num_versioned > 1))):
            return ImportDoubt(
                f"are {_format_words(words)} in the names parts of the variants, or seeds or steps? {_STATE_IT}",
                names,
            )
        if form and None not in recorded and len(set(recorded)) == len(recorded):
            complementary.append((words, names, any(map(is_method_name, form)) and not any(map(_is_known, words))))
    if len(complementary) > 1 or any(is_one_method for *_, is_one_method in complementary):
        question = (
            f"without {_format_words(complementary[0][0])} in their names, the runs are fewer variants with more seeds."
        )
        affected = tuple(dict.fromkeys(name for _, names, _ in complementary for name in names))
        return ImportDoubt(f"{question} Are these the variants? {_STATE_IT}", affected)
    return None


def _find_crossed_words(pieces: Sequence[FoundPiece]) -> ImportDoubt | None:
    """Asks if several variants have final results under the same unknown words, as in ``grpo_en`` and ``dapo_de``."""
    if any(piece.run.has_curves for piece in pieces):
        return None
    variants = dict.fromkeys(piece.variant for piece in pieces)
    by_rest = group_into_lists((_TRAINING_SETTING.sub("", name), name) for name in variants)
    by_words = group_into_lists(
        (tuple(sorted(own)), by_name)
        for by_name in _group_by_form(by_rest).values()
        if len(own := set(by_name.values()) - {""}) > 1 and not all(map(is_method_name, own))
    )
    crossed = [(words, forms) for words, forms in by_words.items() if len(forms) > 1]
    if not crossed:
        return None
    words, forms = max(crossed, key=lambda pair: not any(map(is_method_name, pair[0])))
    question = f"are {_format_words(words)} in the names parts of the variants, or conditions, seeds or steps?"
    affected = tuple(name for by_name in forms for rest in by_name for name in by_rest[rest])
    return ImportDoubt(f"{question} {_STATE_IT}", affected)


def _group_by_form(names: Iterable[str]) -> dict[_Form, dict[str, str]]:
    """Groups the names that differ in only one word. Each has that word, which is empty if the name lacks it."""
    forms: dict[_Form, dict[str, str]] = {}
    for name in sorted(names):
        words = list(filter(None, _WORD_SEPARATOR.split(name)))
        for index, word in enumerate([*words, ""]):
            forms.setdefault((*words[:index], *words[index + 1 :]), {})[name] = word
    return {form: by_name for form, by_name in forms.items() if len(by_name) > 1 and any(by_name.values())}


def _is_known(word: str) -> bool:
    return is_method_name(word) or _TRAINING_SETTING.fullmatch(word) is not None


def _format_words(words: Iterable[str]) -> str:
    return join_truncated(list(words), 4)
