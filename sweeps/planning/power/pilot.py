"""The pilot of the paper's study: a few trials on other seeds, which show whether the study is worth running."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import pandas as pd

from minrl.analysis.claims.claims_file import PILOT_SUFFIX
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.gain import describe_lead
from minrl.analysis.claims.verdicts import ClaimFinding
from minrl.analysis.compare.more_seeds import MIN_USEFUL_POWER
from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.runs import Runs
from minrl.analysis.runs.methods import find_methods
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys
from minrl.records.plan import EMPTY_PLAN
from minrl.sweeps.file.spec import MAX_LABEL_LENGTH, SweepSpec
from minrl.sweeps.planning.power.noise import has_same_settings
from minrl.sweeps.planning.power.statements import CONTROL, assume_paper_effects, load_paper_statements

PILOT_VARIANTS = ("grpo", "reinforce", CONTROL)
FIRST_PILOT_SEED = 2000  # `minrl tune` starts at 1000
ENTROPY_STATEMENT, LEAD_STATEMENT = 2, 3


@dataclass(frozen=True)
class PilotResult:
    """GRPO minus the base model, minus the control, and minus Reinforce."""

    gain: ClaimFinding
    over_control: ClaimFinding
    lead: ClaimFinding

    @property
    def shows_gain(self) -> bool:
        return self.gain.status is self.over_control.status is ClaimStatus.supported

    def estimate_effects(self, model: str) -> pd.DataFrame:
        """The measured gains. Other variants get the paper's shares of them, and half its ratios of entropy and KL."""
        effects = assume_paper_effects(model, 0.5)
        paper, gain, lead = effects[STEADY_SCORE], self.gain.effect, self.lead.effect
        unexplained = (paper["grpo"] - paper["reinforce_remove_all_wrong"]) / (paper["grpo"] - paper["reinforce"])
        gains = paper * gain / paper["grpo"]
        gains[CONTROL] = gain - self.over_control.effect
        gains["reinforce"] = gain - lead
        gains["reinforce_remove_all_wrong"] = gain - unexplained * lead
        return effects.assign(**{STEADY_SCORE: gains})


def plan_pilot(spec: SweepSpec) -> SweepSpec | None:
    """The pilot of this sweep; None if the sweep lacks its variants, or has no more seeds than a pilot."""
    name = spec.name + PILOT_SUFFIX
    if not set(PILOT_VARIANTS) <= set(spec.variants) or len(spec.seeds) <= MIN_UNITS or len(name) > MAX_LABEL_LENGTH:
        return None
    first = max(FIRST_PILOT_SEED, max(spec.seeds) + 1)
    variants = {variant: spec.variants[variant] for variant in PILOT_VARIANTS}
    return replace(spec, name=name, variants=variants, seeds=tuple(range(first, first + MIN_UNITS)))


def explain_unusable_pilot(spec: SweepSpec, runs: Runs) -> str:
    """Why these runs of a pilot allow no advice on the sweep; "" if they do."""
    plan = runs.plan or EMPTY_PLAN
    ended = runs.runs["variant"][runs.runs["state"].isin(keys.ENDED)].tolist()
    labels = list(map(find_methods(runs, PILOT_VARIANTS).get_label, PILOT_VARIANTS))
    if lacking := [label for label in labels if ended.count(label) < MIN_UNITS]:
        return f"The pilot needs {MIN_UNITS} finished seeds of {join_with_conjunction(lacking)}. Finish it first."
    shared = [label for label in labels if label in spec.variants]
    if not has_same_settings(spec, plan) or any(plan["variants"][name] != list(spec.variants[name]) for name in shared):
        return f"The pilot had other settings than {spec.name}. Give both files the same, and run the pilot again."
    return ""


def evaluate_pilot(runs: Runs) -> PilotResult:
    """Tests the gain and GRPO's lead as `minrl claims` will, on runs that have all `PILOT_VARIANTS`."""
    [verdict] = evaluate_claims([runs], load_paper_statements(), only=[LEAD_STATEMENT])
    gain, over_control = verdict.gain
    return PilotResult(gain, over_control, verdict.findings[0])


def describe_pilot(pilot: PilotResult) -> list[str]:
    findings = [pilot.gain, pilot.over_control]
    if pilot.shows_gain:
        findings.append(pilot.lead)
    return ["The pilot:", *(f"  {describe_lead(finding)}" for finding in findings)]


def advise_after_pilot(pilot: PilotResult, chances: Mapping[int, float]) -> str:
    """Whether the study is worth running. chances: of a "yes" for each statement; empty if there are none."""
    if not pilot.shows_gain:
        return (
            "The study is not worth running yet: it decides nothing without a gain, and the pilot shows none. "
            "Try another learning rate or model in both files. If the intervals are wide, add seeds to the pilot."
        )
    if not chances:
        return (
            "The model learns. The study is worth running if the difference that it can show is small enough for you."
        )
    likely = [number for number, chance in chances.items() if chance >= MIN_USEFUL_POWER]
    if not set(likely) - {ENTROPY_STATEMENT}:
        return (
            "The study is not worth running with these seeds: no statement on accuracy has a chance of "
            f"{MIN_USEFUL_POWER:.0%}. Add seeds, or raise evaluation.final_k."
        )
    advice = f"The study is worth running for {_name_statements(likely)}."
    if unlikely := [number for number in chances if number not in likely]:
        advice += f" The chance is below {MIN_USEFUL_POWER:.0%} for {_name_statements(unlikely)}."
    return advice


def _name_statements(numbers: Sequence[int]) -> str:
    return f"statement{'s' if len(numbers) > 1 else ''} {join_with_conjunction(numbers)}"
