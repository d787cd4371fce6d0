"""The methods of `Study` that test claims, and their result.

`analysis.claims` is imported inside the functions, because `minrl compare` and `minrl figures` start faster without it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.user_names import find_variant
from minrl.analysis.measures.x_axis import parse_budget
from minrl.analysis.runs.axis_labels import any_name_has_axis_value, label_by_axes
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.analysis.runs.resolved_sources import ResolvedSources
from minrl.api.arguments import PathLike, check_output_folder, optional_output_path
from minrl.api.shown import Html
from minrl.api.study_runs import StudyRuns
from minrl.core.errors import ConfigError
from minrl.core.values import pluralize

if TYPE_CHECKING:
    from minrl.analysis.claims.catalogue import ClaimCatalogue
    from minrl.analysis.claims.verdicts import ClaimVerdict


@dataclass(frozen=True, repr=False)
class ClaimResults:
    """The verdicts that `Study.test_claims` returns. `save_json` writes them as JSON.

    Attributes:
        catalogue: The content of the claims file.
        verdicts: One verdict per claim. `frame` has them as a table.

    Example:
        >>> results = study.test_claims()
        >>> sorted(path.name for path in results.save("claims"))
        ['claims.csv', 'claims.html', 'claims.json', 'claims.md']
    """

    catalogue: ClaimCatalogue
    verdicts: Sequence[ClaimVerdict]
    _named: ResolvedSources

    @property
    def frame(self) -> pd.DataFrame:
        """A table with one row per claim.

        Its columns are:

        - claim (int), statement, sentence, label, shown: the claim, and its result in words.
        - verdict: supported, contradicted, no relevant difference, does not fully hold, undecided or not tested.
        - comparison, effect, low, high, unit, n (pairs of runs): the deciding test.
        - about: "bases" for these base models, or "recipe" for all that are trained the same way.
        - p_corrected (also named p_holm): the p-value, corrected for all claims of the question.
        - units_needed, units_needed_at_most: the units needed to find the relevant difference. NA above 10,000.
        - stated_difference: the relevant difference of the weakest test.
        - chance_3, chance_5, chance_10: the power of 3, 5 and 10 new seeds at that difference.
        - half_width_3, half_width_5, half_width_10: half of the 95% interval that they would give for that test.
        - seeds_advised, next_step: what to run next.
        """
        from minrl.analysis.publication.verdicts.files import build_verdict_frame

        return build_verdict_frame(self.verdicts)

    def save(self, out: PathLike | None = None) -> list[Path]:
        """Writes claims.html, claims.md, claims.csv and claims.json.

        Args:
            out: The output folder. Defaults to a folder under claims/ in the runs folder.

        Returns:
            The paths of the files.

        Raises:
            ConfigError: If ``out`` is a file.
        """
        from minrl.analysis.publication.verdicts.files import write_verdict_files

        check_output_folder(folder := optional_output_path(out))
        return write_verdict_files(
            self.verdicts, self.catalogue.title, folder or self._named.runs_dir / "claims" / self._named.label
        )

    def __repr__(self) -> str:
        return f"<ClaimResults {self.catalogue.title}: {pluralize(len(self.verdicts), 'claim')}>"


def claim_results(
    study: StudyRuns,
    claims: str | Path | ClaimCatalogue | None = None,
    *,
    accept_differences: bool = False,
    budget: str = "step",
    about: str | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
    evaluation: str | None = None,
) -> ClaimResults:
    """Tests the claims of a claims file, like ``minrl claims``.

    It also tests them at other budgets and at each value of an axis.

    Args:
        claims: A claims file, or the name of a built-in one. The default is that of ``minrl claims``.
        accept_differences: Also tests claims whose variants differ in more settings than the claim names.
        budget: As in `Study.compare`. A test that names its own budget keeps it.
        about: "bases" for verdicts about these base models, or "recipe" for all that are trained the same way. Defaults
            to "recipe" if there are enough base models.
        confirm: The ids of the only claims to test, without correction for others. This is valid only if you chose them
            before training.
        unpaired: Whether to use Welch's test instead of pairing the runs.
        evaluation: The added benchmark on which to test. Defaults to that of the claims file, or the planned one.

    Returns:
        A verdict on each claim.

    Raises:
        ConfigError: If a claim is unknown, or the runs of one variant differ in their settings.

    Example:
        >>> verdicts = study.test_claims().frame.set_index("claim")
        >>> print(verdicts.loc[12, "verdict"])
        contradicted
    """
    return _evaluate_claims(study, claims, accept_differences, budget, about, confirm, unpaired, True, evaluation)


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
    """Returns the table of `ClaimResults.frame`, without the tests at other budgets and values of axes.

    ``ids`` selects claims. Their p-values are still corrected for all claims of the question. The other arguments and
    the errors are as in `Study.test_claims`.
    """
    from minrl.analysis.publication.verdicts.files import build_verdict_frame

    results = _evaluate_claims(study, claims, accept_differences, budget, about, confirm, unpaired)
    return build_verdict_frame(_select_verdicts(results.verdicts, ids))


def claims(
    study: StudyRuns,
    ids: Collection[int] | None = None,
    claims: str | Path | None = None,
    budget: str = "step",
    *,
    accept_differences: bool = False,
) -> Html:
    """Renders the verdicts for a notebook, with a summary and all tests of each claim.

    Args:
        ids: The claims to show. Defaults to all. Unknown ids only cause a warning, if at least one is known.
        claims: A claims file, or the name of a built-in one. The default is that of ``minrl claims``.
        budget: What compared runs must have spent equally, as in `Study.compare`.
        accept_differences: Also tests claims whose variants differ in more settings than the claim names.

    Returns:
        An object that notebooks display. Its attribute ``html`` has the markup, or the reason why these runs can test
        no claim.

    Raises:
        ConfigError: If all ids are unknown.
    """
    from minrl.analysis.publication.verdicts.page import render_verdicts_fragment

    catalogue = _load_catalogue(study, claims)
    parse_budget(budget)
    try:
        all_verdicts = _evaluate_claims(study, catalogue, accept_differences, budget).verdicts
    except ConfigError as error:
        return Html.from_reason("verdicts", error)
    known_ids = {verdict.claim.id for verdict in all_verdicts}
    if ids is not None and known_ids & set(ids) and (missing_ids := set(ids) - known_ids):
        study._notes.warn(
            f"the claims file has no claim {format_seed_ranges(sorted(missing_ids))}, so the page shows the others"
        )
        ids = known_ids & set(ids)
    return Html(render_verdicts_fragment(_select_verdicts(all_verdicts, ids)))


def answer_question(
    study: StudyRuns, question: str, claims: str | Path | None = None, *, accept_differences: bool = False
) -> Html:
    """Answers one of the paper's questions for a notebook, with a sentence and a short table of claims.

    The answer uses the claims' tests of accuracy, corrected for related claims. A change without such a test gets
    an interval, but no verdict. Variants are found by their settings. For those that the runs lack, the answer has the
    lines to add to the sweep file. Variants that differ in a second setting, such as the learning rate, get their
    measured difference without a verdict, unless ``minrl tune`` has chosen that setting.

    Args:
        question: "positive_only", "filtering" or "normalization".
        claims: A claims file, or the name of a built-in one. The default is that of ``minrl claims``.
        accept_differences: Gives a verdict although the variants differ in a second setting.

    Returns:
        An object that notebooks display. Its attribute ``html`` has the markup, or the reason why there is no answer.

    Raises:
        ConfigError: If the question or the claims file is unknown.
    """
    from minrl.analysis.publication.verdicts.answers import check_question, render_answer_html

    check_question(question)
    catalogue = _load_catalogue(study, claims)
    try:
        results = _evaluate_claims(study, catalogue, accept_differences)
        comparisons = Comparisons(study._sources, warns=True)
        return Html(render_answer_html(question, results.verdicts, results.catalogue.roles, comparisons))
    except ConfigError as error:
        return Html.from_reason("answer", error)


def _load_catalogue(study: StudyRuns, claims: str | Path | ClaimCatalogue | None) -> ClaimCatalogue:
    from minrl.analysis.claims.catalogue import ClaimCatalogue
    from minrl.analysis.claims.claims_file import find_claims_file, load_claims

    if isinstance(claims, ClaimCatalogue):
        return claims
    return load_claims(find_claims_file(claims, [source.sweep for source in study._sources]))


def _evaluate_claims(
    study: StudyRuns,
    claims: str | Path | ClaimCatalogue | None,
    accept_differences: bool = False,
    budget: str = "step",
    about: str | None = None,
    confirm: Collection[int] | None = None,
    unpaired: bool = False,
    is_thorough: bool = False,
    evaluation: str | None = None,
) -> ClaimResults:
    """Tests all claims, so that each is corrected for all of its question. The study keeps the last verdicts."""
    from minrl.analysis.claims.evaluate import evaluate_claims_with_advice, parse_inference_scope
    from minrl.analysis.claims.roles import assign_roles

    catalogue = _load_catalogue(study, claims).at_budget(parse_budget(budget))
    if evaluation is not None:
        catalogue = replace(catalogue, evaluation=evaluation)
    sources = study._sources
    if any_name_has_axis_value(sources, catalogue.roles.values()):
        sources = tuple(map(label_by_axes, sources))
        roles = {role: find_variant(sources, label) for role, label in catalogue.roles.items()}
        catalogue = replace(catalogue, roles=roles)
    catalogue = assign_roles(catalogue, study._pooled)
    confirmed = None if confirm is None else tuple(confirm)
    arguments = catalogue, accept_differences, parse_inference_scope(about), confirmed, unpaired, is_thorough
    if study._last_verdicts is None or study._last_verdicts[0] != arguments:
        study._last_verdicts = arguments, evaluate_claims_with_advice(sources, *arguments)
    return ClaimResults(catalogue, study._last_verdicts[1], study._named)


def _select_verdicts(all_verdicts: Sequence[ClaimVerdict], ids: Collection[int] | None) -> list[ClaimVerdict]:
    """Selects the verdicts with these claim ids, or all for None. Raises `ConfigError` for an unknown id."""
    known_ids = [verdict.claim.id for verdict in all_verdicts]
    if unknown := [claim_id for claim_id in ids or () if claim_id not in known_ids]:
        raise ConfigError(f"no claim {unknown[0]}: there are {format_seed_ranges(known_ids)}")
    return [verdict for verdict in all_verdicts if ids is None or verdict.claim.id in ids]
