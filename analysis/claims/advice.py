"""Suggests the commands that would test or decide a claim.

Built-in sweeps train the toy model, whose runs say nothing about other models. For those, the command runs the user's
sweep, with the variants or axis values that it lacks.
"""

from collections.abc import Iterable, Sequence
from functools import cached_property
from pathlib import Path
from shlex import quote

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue
from minrl.analysis.claims.claims_file import format_claims_option
from minrl.analysis.claims.commands import CommandSequence, SuggestedCommand
from minrl.analysis.claims.confirmations import get_declared_claims, name_confirmation_sweep
from minrl.analysis.claims.movement import NO_GAIN, NOT_MOVED
from minrl.analysis.claims.roles import assign_roles
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.conditions import TOO_FEW_EVALUATIONS
from minrl.analysis.compare.more_seeds import choose_next_seeds
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.cost import SeedCost, estimate_seed_cost, find_reevaluation_options
from minrl.analysis.measures.endpoints import WINDOW_SHARE, early_mean
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, BUILT_IN_ARCHIVES_DIR
from minrl.analysis.runs.completeness import RunState, get_trial_states
from minrl.analysis.runs.method_settings import format_variant_line
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.analysis.runs.setups import list_run_setups
from minrl.config.run_names import RunDescription, format_run_descriptions
from minrl.records.plan import EMPTY_PLAN

MIN_STEPS = round(1 / WINDOW_SHARE)  # in a shorter run, no step counts as early
FIRST_SEEDS = 4  # added to runs that are too few for a test
_UNFINISHED = (RunState.missing, RunState.running, RunState.interrupted)
_BUILT_IN_SCALE = "tiny"
_REPLICATE = "model.base_seed="  # the same toy model with other initial weights


class CommandAdvisor:
    """Suggests commands for `sources`, the sweeps that are tested, with their plans if the store has them."""

    def __init__(self, sources: Sequence[Runs], catalogue: ClaimCatalogue, options: str = "") -> None:
        """`options` are further options of `minrl claims` that a test of new seeds needs, each after a space."""
        self._sources = sources
        self._extra_options = options
        self._given_catalogue = catalogue
        self._file = catalogue.file
        self._budget = catalogue.budget

    @cached_property
    def _catalogue(self) -> ClaimCatalogue:
        catalogue = self._given_catalogue
        return (
            assign_roles(catalogue, pool_sweeps(self._sources, accept=True)) if catalogue.names_methods else catalogue
        )

    def describe_needed_runs(self, claim: Claim, pairs: Sequence[UnitDifferences]) -> str:
        """What to run for tests without runs: ``minrl sweep table1``, or the user's sweep with the missing variants.

        pairs: the differences of each of the claim's tests.
        """
        if not any(values.absent for values in pairs) and not all(test.has_value for test in claim.tests):
            return "a comparison at equal steps"
        if not any(values.absent for values in pairs) and (
            failures := [values.failure for values in pairs if values.failure]
        ):
            if any(NOT_MOVED in values.conditions for values in pairs):
                return "a sweep in which the model learns"
            if any(NO_GAIN in values.conditions for values in pairs):
                return "a sweep that shows a gain"
            is_sparse = failures[0].mark == TOO_FEW_EVALUATIONS
            return "a sweep with more evaluations" if is_sparse else "runs that can be compared"
        if doubtful := [
            label for values in pairs for label in values.absent if label in self._catalogue.role_questions
        ]:
            return f"the same command with a variant for {doubtful[0]}, as the note on it says"
        spellings = {name.casefold(): name for source in self._sources for name in _list_sweep_variants(source)}
        for label in (label for values in pairs for label in values.absent):
            if (spelling := spellings.get(label.casefold(), label)) != label and label not in spellings.values():
                return f"the same command with {spelling} in place of {label} in the claims"
        if not all(source.are_trials for source in self._sources):
            if any(values.absent for values in pairs):
                return "the missing variants in your trainer"
            return "the evaluation that it needs, or make one of your metrics its endpoint"
        if not any(values.absent for values in pairs) and self._lacks_early_steps(claim):
            return f"a sweep with at least {MIN_STEPS} steps"
        if not all(map(_is_custom_sweep, self._sources)):
            return claim.sweep_commands
        labels = self._list_claim_variants(claim)
        source = max(self._sources, key=lambda sweep: len(labels & _list_sweep_variants(sweep)))
        absent = dict.fromkeys(label for values in pairs for label in values.absent)
        missing = [label for label in absent if label not in _list_sweep_variants(source)]
        axis_values: list[str] = []
        for test, values in zip(claim.tests, pairs, strict=True):
            if set(values.absent) - set(missing):  # the sweep has the variant, but not at these values of the axes
                axis_values += [f"{key} = {value}" for key, value in test.at.items()]
        text = f"{_format_sweep_command(source)}{_format_model_suffix(source)}"
        if missing:
            text += f" with {', '.join(missing)} among its variants"
        if axis_values:
            text += f" {'and' if missing else 'with'} {', '.join(dict.fromkeys(axis_values))} among its axes"
        if (missing or axis_values) and claim.sweeps:
            noun = "sweeps" if len(claim.sweeps) > 1 else "sweep"
            text += f" (as in the built-in {noun} {' and '.join(claim.sweeps)})"
        return text

    def list_lines_to_add(self, pairs: Sequence[UnitDifferences]) -> tuple[str, ...]:
        """The lines of a sweep file for the methods that these tests lack. Other trainers have no such lines."""
        if not all(source.has_standard_settings for source in self._sources):
            return ()
        absent = dict.fromkeys(label for values in pairs for label in values.absent)
        return tuple(format_variant_line(label) for label in absent if label in self._catalogue.absent_methods)

    def build_add_seeds_commands(self, verdict: ClaimVerdict) -> CommandSequence | None:
        """The command that adds seeds to the sweep itself, if its old and new seeds may be tested together.

        They may if the sweep has planned looks or trials left, or too few runs for a test. None otherwise, and without
        a sweep that can get more seeds.
        """
        source = self.find_extendable_sweep(verdict)
        if source is None:
            return None
        if min(finding.n for finding in verdict.findings) < max(source.looks, default=0):
            if self._budget is not XAxis.step:
                return None  # `minrl sweep --until-decided` compares at equal steps
            flags = f"--until-decided {verdict.claim.id} --max-seeds {source.looks[-1]}"
            return CommandSequence(
                [
                    SuggestedCommand(
                        f"minrl sweep {_get_sweep_file(source)} "
                        f"{flags}{format_claims_option(self._file, [source.sweep])}"
                    )
                ]
            )
        if self.is_unfinished(verdict):
            if declared := get_declared_claims(source.plan):
                return CommandSequence(
                    [
                        SuggestedCommand(
                            self._format_confirm_command(
                                source, list(map(int, declared)), (source.plan or EMPTY_PLAN)["seeds"]
                            )
                        )
                    ]
                )
            return CommandSequence([SuggestedCommand(f"minrl sweep {_get_sweep_file(source)}")])
        if not verdict.has_few_units or get_declared_claims(source.plan):
            return None
        return self.build_more_seeds_commands(source, FIRST_SEEDS)

    def build_more_seeds_commands(self, source: Runs, num_seeds: int) -> CommandSequence:
        """The command that adds this many seeds to all variants of the sweep."""
        seeds = format_seed_ranges(choose_next_seeds(source, num_seeds))
        command = f"minrl sweep {_get_sweep_file(source)} --add-seeds {seeds}"
        return CommandSequence([SuggestedCommand(command, self.cost(source).training * num_seeds)])

    def build_confirm_commands(self, verdicts: Sequence[ClaimVerdict], num_seeds: int) -> CommandSequence:
        """The commands that train new seeds, evaluate them like the old ones, and test these claims on them.

        Without a sweep that can get more seeds, only the command that tests them.
        """
        source = self.find_extendable_sweep(verdicts[0])
        ids = [verdict.claim.id for verdict in verdicts]
        if source is None:
            options = self._format_claims_options([])
            return CommandSequence(
                [SuggestedCommand(f"minrl claims NEW_RUNS --confirm {_join_claim_ids(ids)}{options}")],
                before="train them",
            )
        seeds = choose_next_seeds(source, num_seeds)
        name = name_confirmation_sweep(source.sweep, seeds)
        cost = self.cost(source, self.variants(verdicts))
        responses, _ = _find_used_reevaluation(source, verdicts) or (0, None)  # the new seeds get it, too
        seconds = (cost.training + cost.response * responses) * num_seeds
        train = SuggestedCommand(self._format_confirm_command(source, ids, seeds), seconds)
        return CommandSequence([train, SuggestedCommand(f"minrl claims {name}{self._format_claims_options([name])}")])

    def variants(self, verdicts: Sequence[ClaimVerdict]) -> tuple[str, ...]:
        """The trained variants that these claims compare."""
        trained = {label for source in self._sources for label in source.variants}
        return tuple(
            sorted(trained & {label for verdict in verdicts for label in self._list_claim_variants(verdict.claim)})
        )

    def seconds_per_seed(self, verdicts: Sequence[ClaimVerdict], whole: bool = False) -> float:
        """The time for one more seed of these claims' variants, or with `whole` of all variants; 0 if unknown."""
        source = self.find_extendable_sweep(verdicts[0])
        if source is None:
            return 0.0
        cost = self.cost(source, None if whole else self.variants(verdicts))
        responses, _ = _find_used_reevaluation(source, verdicts) or (0, None)
        return cost.training + cost.response * responses

    def is_unfinished(self, verdict: ClaimVerdict) -> bool:
        """Whether the claim's sweep has planned trials of its variants that are still to be trained."""
        source = self.find_extendable_sweep(verdict)
        if source is None or source.looks or not (source.plan or EMPTY_PLAN).get("trials"):
            return False
        # It reads all metrics.
        trials = source.cached((CommandAdvisor, get_trial_states), lambda: get_trial_states(source))
        return bool(
            set(trials.loc[trials["standing"].isin(_UNFINISHED), "variant"]) & self._list_claim_variants(verdict.claim)
        )

    def find_extendable_sweep(self, verdict: ClaimVerdict) -> Runs | None:
        """The sweep that can add units to a claim.

        None if no single command adds them: they come from several sweeps, or new base models are needed.
        """
        labels = self._list_claim_variants(verdict.claim)
        sources = [source for source in self._sources if labels.intersection(source.variants)]
        if len(sources) != 1 or verdict.needs_new_bases or not sources[0].are_trials or sources[0].plan is None:
            return None
        return sources[0]

    def cost(self, source: Runs, variants: tuple[str, ...] | None = None) -> SeedCost:
        """`estimate_seed_cost` one of the sources. Many claims need the same, so it is calculated only once."""
        return source.cached((estimate_seed_cost, variants), lambda: estimate_seed_cost(source, variants))

    def _format_confirm_command(self, source: Runs, ids: Sequence[int], seeds: Iterable[int]) -> str:
        flags = f"--add-seeds {format_seed_ranges(seeds).replace(' ', '')} --confirm {_join_claim_ids(ids)}"
        return f"minrl sweep {_quote_file_or_archive(source)} {flags}{format_claims_option(self._file, [source.sweep])}"

    def _format_claims_options(self, sweeps: Sequence[str]) -> str:
        """The options that repeat a test of these claims on these sweeps."""
        budget = "" if self._budget is XAxis.step else f" --budget {self._budget}"
        return format_claims_option(self._file, sweeps) + budget + self._extra_options

    def _lacks_early_steps(self, claim: Claim) -> bool:
        needs_them = any(test.of_one_run.measure is early_mean for test in claim.tests)
        return needs_them and all(source.metrics["step"].max() < MIN_STEPS for source in self._sources)

    def _list_claim_variants(self, claim: Claim) -> set[str]:
        return set(self._catalogue.list_needed_variants(claim))


def _is_custom_sweep(source: Runs) -> bool:
    """Whether these runs differ from what a built-in sweep would train."""
    plan = source.plan
    if plan is None:
        return source.are_trials and any(source.read_column("model.path"))
    if "file" in plan:
        return Path(plan["file"]).suffix != ""
    overrides = [override for override in plan.get("overrides", ()) if not override.startswith(_REPLICATE)]
    return bool(overrides) or plan.get("scale", _BUILT_IN_SCALE) != _BUILT_IN_SCALE


def _list_sweep_variants(source: Runs) -> set[str]:
    return set((source.plan or EMPTY_PLAN).get("variants", ())) | set(source.variants)


def _get_sweep_file(source: Runs) -> str:
    """The file as `minrl sweep` takes it. Older plans do not name it: built-in sweeps are then found by name."""
    default = f"{source.sweep}.yaml" if _is_custom_sweep(source) else source.sweep
    return str((source.plan or EMPTY_PLAN).get("file", default))


def _quote_file_or_archive(source: Runs) -> str:
    """The quoted argument of `minrl sweep --confirm`: the sweep file, or the archive.

    A user who has the archive may not have the sweep file.
    """
    archive = Path(source.source)
    if archive.suffix != ARCHIVE_SUFFIX or not source.has_standard_settings:
        return quote(_get_sweep_file(source))
    return quote(f"{archive.name if archive.parent == BUILT_IN_ARCHIVES_DIR else archive}:{source.sweep}")


def _find_used_reevaluation(source: Runs, verdicts: Sequence[ClaimVerdict]) -> tuple[int, int | None] | None:
    """The `find_reevaluation_options` of the sweep, if these claims use it."""
    endpoints = {finding.request.endpoint for verdict in verdicts for finding in verdict.findings}
    return (
        find_reevaluation_options(source) if any(name.startswith(("final", "averaged")) for name in endpoints) else None
    )


def _join_claim_ids(ids: Sequence[int]) -> str:
    return ",".join(map(str, sorted(ids)))


def _format_sweep_command(source: Runs) -> str:
    """The command for this sweep. Runs of `minrl train` have no sweep file, and a store may have lost the plan."""
    return "a sweep file of these runs' settings" if source.plan is None else f"`minrl sweep {_get_sweep_file(source)}`"


def _format_model_suffix(source: Runs) -> str:
    model = format_run_descriptions(RunDescription(model=kind.model) for kind in list_run_setups(source))
    return f" (of {model})" if model else ""
