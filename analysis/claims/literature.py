"""Compares what papers claim with what runs show, for all built-in claims files."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.claims_file import CLAIMS_FILE, list_paper_claims_files, load_claims
from minrl.analysis.claims.decision import ClaimStatus, format_verdict_label
from minrl.analysis.claims.evaluate import evaluate_claims_with_advice
from minrl.analysis.claims.joint_evidence import describe_partial_support
from minrl.analysis.claims.sentences import explain_verdict
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.runs import Runs
from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.core.errors import ConfigError
from minrl.core.values import read_yaml

DISAGREEMENTS_FILE = Path(__file__).with_name("disagreements.yaml")
RANKING_SWEEP = "ranking"  # the built-in sweep that has the methods of several papers, so that they are tuned together


@dataclass(frozen=True)
class PaperVerdicts:
    """A claims file with its verdicts, which are empty if no sweep for its claims is among the runs.

    untuned: by the id of a claim that was tested on tuned variants, its verdict without tuning.
    """

    catalogue: ClaimCatalogue
    verdicts: Sequence[ClaimVerdict]
    untuned: Mapping[int, ClaimStatus] = field(default_factory=dict)

    @property
    def sweeps(self) -> tuple[str, ...]:
        """The sweeps that create the runs for these claims."""
        return tuple(dict.fromkeys(sweep for claim in self.catalogue.claims for sweep in claim.sweeps))

    @property
    def statements(self) -> Mapping[int, PaperStatement]:
        """The statements by the id of their claim."""
        verdicts = {verdict.claim.id: verdict for verdict in self.verdicts}
        return {
            claim.id: PaperStatement(claim, verdicts.get(claim.id), self.untuned.get(claim.id, ClaimStatus.not_tested))
            for claim in self.catalogue.claims
        }


@dataclass(frozen=True)
class PaperStatement:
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
        return "" if self.verdict is None else describe_partial_support(self.verdict)

    @property
    def explanation_text(self) -> str:
        """The deciding difference, or the command that would test the claim."""
        if self.verdict is None:
            return f"Not run: {self.claim.sweep_commands}."
        if self.untuned in (ClaimStatus.not_tested, self.status):
            return explain_verdict(self.verdict)
        untuned = format_verdict_label(self.untuned, self.claim)
        return f'{explain_verdict(self.verdict)} Without tuning, the verdict is "{untuned}".'

    @property
    def is_tuned(self) -> bool:
        return self.verdict is not None and bool(self.verdict.tuned)

    @property
    def source(self) -> str:
        return ", ".join(filter(None, (self.claim.paper, self.claim.where)))


def evaluate_paper_claims(sources: Sequence[Runs]) -> dict[str, PaperVerdicts]:
    """All built-in claims files by name, with each claim tested on the sweeps that it names.

    Tuned runs of a claim's variants take precedence: those of its own sweeps, or else those of `RANKING_SWEEP`.
    If no claim names any of `sources`, they are pooled, and every claim whose variants they have is tested on them.

    Each verdict is that of `minrl claims` on these sweeps. Raises `ConfigError` if `sources` can test no claim.
    """
    catalogues = {
        name: load_claims(path) for name, path in {"claims": CLAIMS_FILE, **list_paper_claims_files()}.items()
    }
    for evaluate_paper in (_evaluate_on_named_sweeps, _evaluate_on_any_sweeps):
        papers = {name: evaluate_paper(catalogue, sources) for name, catalogue in catalogues.items()}
        if any(paper.verdicts for paper in papers.values()):
            return papers
    raise ConfigError(
        f"no built-in claim is about the variants of {', '.join(source.sweep for source in sources)}: "
        "give sweeps with variants such as grpo and raftpp"
    )


def _evaluate_on_named_sweeps(catalogue: ClaimCatalogue, sources: Sequence[Runs]) -> PaperVerdicts:
    untuned = _evaluate_untuned(catalogue, sources)
    tuned = _evaluate_tuned(catalogue, sources)
    by_id = untuned | tuned
    verdicts = [by_id[claim.id] for claim in catalogue.claims if claim.id in by_id]
    replaced = {claim_id: untuned[claim_id].status for claim_id in untuned.keys() & tuned.keys()}
    return PaperVerdicts(catalogue, verdicts, replaced)


def _evaluate_on_any_sweeps(catalogue: ClaimCatalogue, sources: Sequence[Runs]) -> PaperVerdicts:
    verdicts = evaluate_claims_with_advice(sources, catalogue, is_thorough=True)
    return PaperVerdicts(catalogue, [verdict for verdict in verdicts if verdict.status is not ClaimStatus.not_tested])


def _evaluate_untuned(catalogue: ClaimCatalogue, sources: Sequence[Runs]) -> dict[int, ClaimVerdict]:
    """The verdicts on one file's claims without tuning, by id; empty if it names none of `sources`.

    Sweeps are pooled only where a claim needs several, because they may have other base models and evaluations. If a
    claim's sweeps are missing, the other sweeps of the file may have its variants.
    """
    named_sweeps = {sweep for claim in catalogue.claims for sweep in claim.sweeps}
    available = named_sweeps & {source.sweep for source in sources}
    return _evaluate_by_sweep(
        catalogue, sources, lambda claim: claim.sweeps if available.issuperset(claim.sweeps) else available
    )


def _evaluate_tuned(catalogue: ClaimCatalogue, sources: Sequence[Runs]) -> dict[int, ClaimVerdict]:
    """The verdicts on the claims that tuned sweeps can test, by id."""
    available = {source.sweep for source in sources}

    def choose_sweeps(claim: Claim) -> Collection[str]:
        tuned = {sweep + TUNED_SUFFIX for sweep in claim.sweeps}
        return tuned if tuned <= available else {RANKING_SWEEP + TUNED_SUFFIX}

    by_id = _evaluate_by_sweep(catalogue, sources, choose_sweeps)
    return {claim_id: verdict for claim_id, verdict in by_id.items() if verdict.status is not ClaimStatus.not_tested}


def _evaluate_by_sweep(
    catalogue: ClaimCatalogue, sources: Sequence[Runs], choose_sweeps: Callable[[Claim], Collection[str]]
) -> dict[int, ClaimVerdict]:
    """The verdicts by id. Each claim is tested on its own sweeps, if any of them is among `sources`."""
    tested_on: dict[frozenset[str], list[int]] = {}
    for claim in catalogue.claims:
        tested_on.setdefault(frozenset(choose_sweeps(claim)), []).append(claim.id)
    by_id: dict[int, ClaimVerdict] = {}
    for sweeps, ids in tested_on.items():
        if matching := [source for source in sources if source.sweep in sweeps]:
            verdicts = evaluate_claims_with_advice(matching, catalogue, is_thorough=True, only=ids)
            by_id |= {verdict.claim.id: verdict for verdict in verdicts}
    return by_id


def load_disagreements(papers: Mapping[str, PaperVerdicts]) -> dict[str, list[PaperStatement]]:
    """For each question, the claims that answer it differently."""
    return {
        entry["question"]: [
            papers[name].statements[claim_id] for name, ids in entry["claims"].items() for claim_id in ids
        ]
        for entry in read_yaml(DISAGREEMENTS_FILE)
    }
