"""Compares what papers claim with what runs show, for all built-in claims files."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from minrl.analysis.claims.advice import Advice
from minrl.analysis.claims.budgets import COMPARED
from minrl.analysis.claims.catalogue import Catalogue, Claim
from minrl.analysis.claims.claims_file import CLAIMS_FILE, load_claims, of_other_papers
from minrl.analysis.claims.decision import ClaimStatus, label
from minrl.analysis.claims.judge import judge
from minrl.analysis.claims.outlook import with_outlooks
from minrl.analysis.claims.sentences import explanation
from minrl.analysis.claims.shown import progress
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.runs import Runs
from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.core.errors import ConfigError
from minrl.core.values import read_yaml

DISAGREEMENTS = Path(__file__).with_name("disagreements.yaml")
LEARNING_RATES = "learning_rate"  # the built-in sweep that trains four methods at several learning rates
RANKING = "ranking"  # the built-in sweep that has the methods of several papers, so that they are tuned together


@dataclass(frozen=True)
class PaperVerdicts:
    """A claims file with its verdicts, which are empty if no sweep for its claims is among the runs.

    untuned: by the id of a claim that was tested on tuned variants, its verdict without tuning.
    """

    catalogue: Catalogue
    verdicts: Sequence[ClaimVerdict]
    untuned: Mapping[int, ClaimStatus] = field(default_factory=dict)

    @property
    def sweeps(self) -> tuple[str, ...]:
        """The sweeps that create the runs for these claims."""
        return tuple(dict.fromkeys(sweep for claim in self.catalogue.claims for sweep in claim.sweeps))

    @property
    def statements(self) -> Mapping[int, Statement]:
        """The statements by the id of their claim."""
        verdicts = {verdict.claim.id: verdict for verdict in self.verdicts}
        return {
            claim.id: Statement(claim, verdicts.get(claim.id), self.untuned.get(claim.id, ClaimStatus.not_tested))
            for claim in self.catalogue.claims
        }


@dataclass(frozen=True)
class Statement:
    """What a paper claims, with the verdict of the runs."""

    claim: Claim
    verdict: ClaimVerdict | None
    untuned: ClaimStatus = ClaimStatus.not_tested

    @property
    def status(self) -> ClaimStatus:
        return ClaimStatus.not_tested if self.verdict is None else self.verdict.status

    @property
    def label(self) -> str:
        return str(ClaimStatus.not_tested) if self.verdict is None else self.verdict.label

    @property
    def progress(self) -> str:
        """What an undecided claim has shown, in a few words."""
        return "" if self.verdict is None else progress(self.verdict)

    @property
    def explanation_text(self) -> str:
        """The deciding difference, or the command that would test the claim."""
        if self.verdict is None:
            return f"Not run: {self.claim.sweep_commands}."
        if self.untuned in (ClaimStatus.not_tested, self.status):
            return explanation(self.verdict)
        return f'{explanation(self.verdict)} Without tuning, the verdict is "{label(self.untuned, self.claim)}".'

    @property
    def is_tuned(self) -> bool:
        return self.verdict is not None and bool(self.verdict.tuned)

    @property
    def source(self) -> str:
        return ", ".join(filter(None, (self.claim.paper, self.claim.where)))


def judge_literature(sources: Sequence[Runs]) -> dict[str, PaperVerdicts]:
    """All built-in claims files by name, with each claim tested on the sweeps that it names.

    Tuned runs of a claim's variants take precedence: those of its own sweeps, or else those of `RANKING`.
    If no claim names any of `sources`, they are pooled, and every claim whose variants they have is tested on them.

    A verdict also lists the budgets that change it. With the sweep `LEARNING_RATES`, it lists the learning rates at
    which its claim holds. Raises `ConfigError` if `sources` can test no claim.
    """
    catalogues = {name: load_claims(path) for name, path in {"claims": CLAIMS_FILE, **of_other_papers()}.items()}
    for evaluate_paper in (_on_named_sweeps, _on_any_sweeps):
        papers = {name: evaluate_paper(catalogue, sources) for name, catalogue in catalogues.items()}
        if any(paper.verdicts for paper in papers.values()):
            return papers
    raise ConfigError(
        f"no built-in claim is about the variants of {', '.join(source.sweep for source in sources)}: "
        "give sweeps with variants such as grpo and raftpp"
    )


def _on_named_sweeps(catalogue: Catalogue, sources: Sequence[Runs]) -> PaperVerdicts:
    untuned = _verdicts(catalogue, sources)
    tuned = _tuned_verdicts(catalogue, sources)
    by_id = untuned | tuned
    verdicts = [by_id[claim.id] for claim in catalogue.claims if claim.id in by_id]
    replaced = {claim_id: untuned[claim_id].status for claim_id in untuned.keys() & tuned.keys()}
    return PaperVerdicts(catalogue, _with_learning_rates(verdicts, catalogue, sources), replaced)


def _on_any_sweeps(catalogue: Catalogue, sources: Sequence[Runs]) -> PaperVerdicts:
    verdicts = _judged(sources, catalogue)
    return PaperVerdicts(catalogue, [verdict for verdict in verdicts if verdict.status is not ClaimStatus.not_tested])


def _judged(sources: Sequence[Runs], catalogue: Catalogue, only: Collection[int] | None = None) -> list[ClaimVerdict]:
    return with_outlooks(judge(sources, catalogue, budgets=COMPARED, only=only), Advice(sources, catalogue))


def _verdicts(catalogue: Catalogue, sources: Sequence[Runs]) -> dict[int, ClaimVerdict]:
    """The verdicts on one file's claims without tuning, by id; empty if it names none of `sources`.

    Sweeps are pooled only where a claim needs several, because they may have other base models and evaluations. If a
    claim's sweeps are missing, the other sweeps of the file may have its variants.
    """
    named_sweeps = {sweep for claim in catalogue.claims for sweep in claim.sweeps}
    available = named_sweeps & {source.sweep for source in sources}
    return _tested(catalogue, sources, lambda claim: claim.sweeps if available.issuperset(claim.sweeps) else available)


def _tuned_verdicts(catalogue: Catalogue, sources: Sequence[Runs]) -> dict[int, ClaimVerdict]:
    """The verdicts on the claims that tuned sweeps can test, by id."""
    available = {source.sweep for source in sources}

    def choose_sweeps(claim: Claim) -> Collection[str]:
        tuned = {sweep + TUNED_SUFFIX for sweep in claim.sweeps}
        return tuned if tuned <= available else {RANKING + TUNED_SUFFIX}

    by_id = _tested(catalogue, sources, choose_sweeps)
    return {claim_id: verdict for claim_id, verdict in by_id.items() if verdict.status is not ClaimStatus.not_tested}


def _tested(
    catalogue: Catalogue, sources: Sequence[Runs], choose_sweeps: Callable[[Claim], Collection[str]]
) -> dict[int, ClaimVerdict]:
    """The verdicts by id. Each claim is tested on its own sweeps, if any of them is among `sources`."""
    tested_on: dict[frozenset[str], list[int]] = {}
    for claim in catalogue.claims:
        tested_on.setdefault(frozenset(choose_sweeps(claim)), []).append(claim.id)
    by_id: dict[int, ClaimVerdict] = {}
    for sweeps, ids in tested_on.items():
        if matching := [source for source in sources if source.sweep in sweeps]:
            by_id |= {verdict.claim.id: verdict for verdict in _judged(matching, catalogue, ids)}
    return by_id


def _with_learning_rates(
    verdicts: Sequence[ClaimVerdict], catalogue: Catalogue, sources: Sequence[Runs]
) -> Sequence[ClaimVerdict]:
    """Adds the verdicts at each learning rate to the claims whose variants the sweep `LEARNING_RATES` has."""
    sweeps = [source for source in sources if source.sweep == LEARNING_RATES]
    if not verdicts or not sweeps:
        return verdicts
    trained = set(sweeps[0].runs["variant"])
    ids = [claim.id for claim in catalogue.claims if trained.issuperset(catalogue.roles[role] for role in claim.roles)]
    by_id = (
        {verdict.claim.id: verdict.by_value for verdict in judge(sweeps, catalogue, by_value=True, only=ids)}
        if ids
        else {}
    )
    return [replace(verdict, by_value=by_id.get(verdict.claim.id, {})) for verdict in verdicts]


def disagreements(papers: Mapping[str, PaperVerdicts]) -> dict[str, list[Statement]]:
    """For each question, the claims that answer it differently."""
    return {
        entry["question"]: [
            papers[name].statements[claim_id] for name, ids in entry["claims"].items() for claim_id in ids
        ]
        for entry in read_yaml(DISAGREEMENTS)
    }
