"""Checks and describes the steps, or the budget, at which the runs of a comparison are measured."""

from collections.abc import Iterable, Mapping, Sequence

from minrl.analysis.compare import conditions
from minrl.analysis.compare.compared_sides import ComparedSides
from minrl.analysis.compare.conditions import Condition
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.run_usage import RunUsage
from minrl.analysis.compare.unit_differences import average_side
from minrl.analysis.measures.budget import END_OF_BUDGET, MAX_EVALUATION_GAP, EqualBudgetCurves
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.shared_steps import RunMeasurement
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.records.plan import EMPTY_PLAN


def find_cutoff_step(compared: ComparedSides, trained: Sequence[RunUsage]) -> int | None:
    """The last compared step, if some of these runs are longer."""
    histories, key = compared.histories, compared.endpoint.key
    if histories.runs.until is not None and {run.length for run in trained} == {histories.runs.until}:
        return histories.runs.until
    by_run = dict(zip(histories.run_ids, histories.last_compared_steps(key).tolist(), strict=True))
    horizons = {by_run[str(run.run_id)] for run in trained}
    is_cut = len(horizons) == 1 and max(horizons) < max(run.length for run in trained)
    is_by_step = compared.request.budget is XAxis.step
    return max(horizons) if is_cut and is_by_step and not histories.has_late_final_result(key) else None


def note_step_differences(
    compared: ComparedSides, trained: Sequence[RunUsage], measured: Mapping[str, RunMeasurement], until: int | None
) -> tuple[ComparisonNote, ...]:
    """A remark if the runs have different numbers of steps, or were evaluated at different intervals."""

    def make_note(label: str, text: str, advice: str = "") -> tuple[ComparisonNote]:
        return (ComparisonNote(NoteKind.steps, compared.selection.variants, text, label, advice),)

    if until is not None and until == compared.histories.runs.until:
        return make_note(f"compared up to step {until}", *_explain_earlier_end(compared.histories.runs, until))
    if until is not None:
        return make_note(f"compared up to step {until}", "the last step at which all complete runs can be compared")
    name_variant = compared.histories.runs.display_names.name_variant
    lengths = {
        name: sorted({run.length for run in trained if run.variant == name}) for name in compared.selection.variants
    }
    lengths = {name: steps for name, steps in lengths.items() if steps}
    if len(set(map(tuple, lengths.values()))) > 1:
        listing = ", ".join(f"{name_variant(label)} {' or '.join(map(str, steps))}" for label, steps in lengths.items())
        return make_note("compared after different numbers of steps", listing)
    denser = {run.variant for run in trained if run.run_id in measured and measured[str(run.run_id)].omitted}
    if denser and denser < set(lengths):
        return make_note(
            "compared at the steps that both have",
            f"{' and '.join(map(name_variant, sorted(denser)))} was evaluated more often",
        )
    return ()


def _explain_earlier_end(runs: Runs, step: int) -> tuple[str, str]:
    """The reason, and any advice."""
    planned = (trial for part in runs.pooled_from or (runs,) for trial in (part.plan or EMPTY_PLAN).get("trials", ()))
    lengths = {trial["steps"] for trial in planned}
    if step in lengths and max(lengths) > step:
        return "the longest common end", f"`--until {max(lengths)}` uses each variant's last end"
    return "the trials had ended there before they trained on", ""


def check_interpolation(
    compared: ComparedSides, of: Sequence[Sequence[str]], against: Sequence[Sequence[str]]
) -> tuple[float, Condition | None]:
    """The part of the difference that interpolation causes, and a failed condition if evaluations are too rare."""
    x = compared.request.compared_at
    window = END_OF_BUDGET if isinstance(compared.request.measured, PairEndpoint) else None
    if x is XAxis.step:
        return 0.0, None
    if compared.request.share is not None:
        against = [_drop_untrained(row) for row in against]
    budget = EqualBudgetCurves(compared.histories, x)
    if end_steps := budget.find_sparsely_evaluated(compared.endpoint, of, against, window):
        return 0.0, _advise_more_evaluations(compared, end_steps)
    bias = budget.estimate_interpolation_bias(compared.endpoint, of, against, window)
    if compared.is_log and bias:  # a small change of a logarithm is the change divided by the value
        bias /= average_side(
            [measurement.value for measurement in compared.measure_runs([[*of[0], *against[0]]]).values()]
        )
    return bias, None


def _drop_untrained(run_ids: Iterable[str]) -> list[str]:
    return [run for run in run_ids if not run.endswith(UNTRAINED_SUFFIX)]


def _advise_more_evaluations(compared: ComparedSides, end_steps: Mapping[str, float]) -> Condition:
    """Advises four evaluations up to the earliest of these steps, so that one of them falls into the last quarter.

    end_steps: by run_id, the step at which a sparsely evaluated run is compared.
    """
    variant_by_run = {str(run.run_id): run.variant for run in compared.selection.runs}
    earliest_run = min(end_steps, key=end_steps.__getitem__)
    step, spent = end_steps[earliest_run], compared.request.compared_at.label
    name = compared.histories.runs.display_names.name_variant(variant_by_run[earliest_run])
    reason = f"{name} reaches the shared budget of {spent} at step {step:.0f}, and has too few evaluations up to there"
    every = max(1, int(step / 4))
    variants = sorted({variant_by_run[run] for run in end_steps})
    if every > MAX_EVALUATION_GAP * step:
        remedy = "train the cheaper variant for more steps"
    elif not compared.histories.is_standard.all():
        frequency = "after every step" if every == 1 else f"at least every {every} steps"
        remedy = f"evaluate {' and '.join(variants)} {frequency}"
    else:  # the setting alone would keep the finished trials as they are
        remedy = f"set evaluation.every={every}, and run the sweep with --retrain --variants {','.join(variants)}"
    return conditions.make_sparse_eval_failure(reason, remedy)
