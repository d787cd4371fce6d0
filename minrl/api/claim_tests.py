"""The methods of `Study` that test claims, and their result.

`analysis.claims` is imported inside the functions, because `minrl compare` and `minrl figures` start faster without it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd

from minrl.analysis.compare.user_names import find_variant
from minrl.analysis.imports.opening import Sources
from minrl.analysis.measures.x_axis import budget_named
from minrl.analysis.runs.axis_labels import label_by_axes, names_axis_values
from minrl.analysis.runs.replicates import seed_range
from minrl.api.arguments import PathLike, check_folder, optional_path
from minrl.api.shown import Html
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError
from minrl.core.values import plural

if TYPE_CHECKING:
    from minrl.analysis.claims.catalogue import Catalogue
    from minrl.analysis.claims.verdicts import ClaimVerdict


@dataclass(frozen=True, repr=False)
class ClaimResults:
    """The result of `Study.test_claims`: the claims file, and a verdict on each claim."""

    catalogue: Catalogue
    verdicts: Sequence[ClaimVerdict]
    _named: Sources

    @property
    def frame(self) -> pd.DataFrame:
        """One row per claim, with the columns of `Study.verdicts`."""
        from minrl.analysis.publication.verdicts.files import verdict_frame

        return verdict_frame(self.verdicts)

    def save(self, out: PathLike | None = None) -> list[Path]:
        """Writes claims.html, .md, .csv and .json, and returns their paths. out: by default as in `minrl claims`."""
        from minrl.analysis.publication.verdicts.files import write

        check_folder(folder := optional_path(out))
        return write(self.verdicts, self.catalogue.title, folder or self._named.runs_dir / "claims" / self._named.label)

    def __repr__(self) -> str:
        return f"<ClaimResults {self.catalogue.title}: {plural(len(self.verdicts), 'claim')}>"


def claim_results(
    study: StudyRuns,
    claims: str | Path | Catalogue | None = None,
    *,
    accept_differences: bool = False,
    budget: str = "step",
    about: str | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
) -> ClaimResults:
    """The result of `minrl claims`, with `frame` and `save(out)`. `save_json` writes its JSON.

    It takes longer than `verdicts`, because it also tests the claims at other budgets and at each value of an axis.
    The arguments and the errors are as in `verdicts`.
    """
    return _test(study, claims, accept_differences, budget, about, confirm, unpaired, is_thorough=True)


def verdicts(
    study: StudyRuns,
    ids: Collection[int] | None = None,
    claims: str | Path | None = None,
    accept_differences: bool = False,
    budget: str = "step",
    *,
    about: str | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
) -> pd.DataFrame:
    """The verdicts on claims, one row per claim.

    claims: a claims file, or the name of a built-in one, as in `minrl claims`.
    accept_differences: allows runs that differ in more settings than a claim names.
    budget, unpaired: as in `compare`. A test that names its own budget keeps it.
    about: bases or recipe; by default recipe if there are enough base models.
    confirm: tests only these claims, without correction for others. Valid only if you chose them before training.

    Columns: claim (int), statement, verdict (supported, contradicted, no relevant difference, does not fully hold,
    undecided, not tested), sentence (text). The next ones are those of the deciding test: comparison (text),
    effect, low, high (in unit), unit (text), n (pairs of runs), about (bases: these base models, or recipe: all
    that are trained the same way). Then p_corrected (corrected for all claims of the question, even if only some
    are requested), p_holm (its former name), units_needed and units_needed_at_most (to find the relevant
    difference; NA above 10,000), label, shown, chance_3, chance_5, chance_10 (the power of so many new seeds at
    stated_difference), seeds_advised, next_step, stated_difference (the relevant difference of the weakest test),
    and half_width_3, half_width_5 and half_width_10 (of the 95% interval that new seeds would give for that test).

    Raises `ConfigError` for an unknown claim, and for runs that differ in more settings than a claim names.
    """
    from minrl.analysis.publication.verdicts.files import verdict_frame

    results = _test(study, claims, accept_differences, budget, about, confirm, unpaired)
    return verdict_frame(_with_ids(results.verdicts, ids))


def claims(
    study: StudyRuns, ids: Collection[int] | None = None, claims: str | Path | None = None, budget: str = "step"
) -> Html:
    """The verdicts as a page for notebooks: a summary, then all tests of each claim.

    `claims` and `budget` are as in `verdicts`. Raises `ConfigError` like `verdicts`. But so that a notebook also
    runs with other runs, it only warns about `ids` that the claims file lacks, if it has one of them.
    """
    from minrl.analysis.publication.verdicts.page import fragment

    all_verdicts = _test(study, claims, budget=budget).verdicts
    known = {verdict.claim.id for verdict in all_verdicts}
    if ids is not None and known & set(ids) and (lacking := set(ids) - known):
        study._notes.warn(f"the claims file has no claim {seed_range(sorted(lacking))}, so the page shows the others")
        ids = known & set(ids)
    return Html(fragment(_with_ids(all_verdicts, ids)))


def answer_question(study: StudyRuns, question: str, claims: str | Path | None = None) -> Html:
    """The answer of these runs to one of the paper's questions, for notebooks: a sentence and a short table of claims.

    question: positive_only, filtering or normalization.
    claims: as in `verdicts`. The answer uses the tests of accuracy in this file, corrected for related claims.

    It reports what is unclear or lacks runs. Raises `ConfigError` for an unknown question, and like `verdicts`.
    """
    from minrl.analysis.publication.verdicts.answers import check_question, render_answer

    check_question(question)
    results = _test(study, claims)
    return Html(render_answer(question, results.verdicts, results.catalogue.roles))


def _test(
    study: StudyRuns,
    claims: str | Path | Catalogue | None,
    accept_differences: bool = False,
    budget: str = "step",
    about: str | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
    is_thorough: bool = False,
) -> ClaimResults:
    """Tests all claims, so that each is corrected for all of its question. The study keeps the last verdicts."""
    from minrl.analysis.claims.catalogue import Catalogue
    from minrl.analysis.claims.claims_file import find_claims, load_claims
    from minrl.analysis.claims.judge import scope_named, verdicts_on

    if not isinstance(claims, Catalogue):
        claims = load_claims(find_claims(claims, [source.sweep for source in study._sources]))
    catalogue = claims.at_budget(budget_named(budget))
    sources = study._sources
    if names_axis_values(sources, catalogue.roles.values()):
        sources = tuple(map(label_by_axes, sources))
        roles = {role: find_variant(sources, label) for role, label in catalogue.roles.items()}
        catalogue = replace(catalogue, roles=roles)
    confirmed = None if confirm is None else tuple(confirm)
    arguments = catalogue, accept_differences, scope_named(about), confirmed, unpaired, is_thorough
    if study._last_verdicts is None or study._last_verdicts[0] != arguments:
        study._last_verdicts = arguments, verdicts_on(sources, *arguments)
    return ClaimResults(catalogue, study._last_verdicts[1], study._named)


def _with_ids(all_verdicts: Sequence[ClaimVerdict], ids: Collection[int] | None) -> list[ClaimVerdict]:
    """None keeps all. Raises `ConfigError` for an unknown id."""
    known = [verdict.claim.id for verdict in all_verdicts]
    if unknown := [number for number in ids or () if number not in known]:
        raise ConfigError(f"no claim {unknown[0]}: there are {seed_range(known)}")
    return [verdict for verdict in all_verdicts if ids is None or verdict.claim.id in ids]
