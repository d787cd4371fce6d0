"""Adds seeds to a sweep until claims are decided. The claims are tested only at planned numbers of seeds.

If you look at results and then add seeds, you find effects that do not exist. Here the sweep's plan contains the
numbers of seeds for all tests from the start. Every verdict on these runs is corrected for all of them
(`analysis.statistics.looks`), now and in later tests.

A more precise evaluation can replace seeds. It is chosen once, before the first test (`analysis.claims.study_size`).
All later seeds are evaluated in the same way. `benchmarks/precise_first.py` measures the error rate.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import count, islice

from rich.console import Console

from minrl.analysis.claims.advice import CommandAdvisor
from minrl.analysis.claims.catalogue import ClaimCatalogue
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import DECIDING_EVALUATION, evaluate_claims, select_claimed_evaluation
from minrl.analysis.claims.outlook import with_outlooks
from minrl.analysis.claims.roles import apply_method_matches
from minrl.analysis.claims.sentences import describe_verdict
from minrl.analysis.claims.study_size import choose_reevaluation_k
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.measures.evaluation_time import choose_problems_option
from minrl.analysis.runs import Runs
from minrl.analysis.runs.methods import match_configs
from minrl.analysis.runs.source import open_sources
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.config.compose import compose
from minrl.core.commands import expand_cli_commands
from minrl.core.errors import ConfigError
from minrl.core.nonfatal import warn_on_error
from minrl.records.plan import read_plan
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.planning.trials import list_all_seeds, list_first_settings
from minrl.sweeps.ray_tune.runner import RayTuneRunner
from minrl.sweeps.run import submit
from minrl.sweeps.running.submission import Submission
from minrl.trainer.evaluation.named import list_size_settings

SEEDS_PER_LOOK = 2  # seeds that are added between two tests


def submit_until_decided(
    submission: Submission, claims: Collection[int], max_seeds: int | None, file: str | None, console: Console
) -> int:
    """Runs the sweep with the seeds of its file, then adds two at a time, until all `claims` are decided.

    Before the first test, it evaluates the trials with more responses if this takes less time than the seeds that it
    saves. It stops at `max_seeds` seeds. Returns the exit code.

    Raises `ConfigError` before anything is run, if the sweep cannot decide these claims, or if it was started without
    these planned tests, because its results may already be known.
    """
    spec = submission.spec
    catalogue = load_claims(find_claims_file(file, [spec.name]))
    if submission.choices.added_seeds:
        raise ConfigError("--until-decided adds the seeds itself: leave out --add-seeds")
    if max_seeds is None:
        raise ConfigError("--until-decided needs --max-seeds: the looks are planned before the first")
    _check_claims_testable(claims, catalogue, spec)
    seed_counts = plan_interim_seed_counts(len(spec.seeds), max_seeds)
    _check_looks_match_plan(submission, seed_counts)
    num_existing = len(list_all_seeds(spec, submission.sweep_dir, ()))
    can_choose = _can_choose_evaluation(submission)
    for num_seeds in seed_counts:
        if num_seeds < num_existing:  # already tested and undecided, so the sweep resumes here
            continue
        added_seeds = islice(count(max(spec.seeds) + 1), num_seeds - len(spec.seeds))
        look = submission.with_choices(added_seeds=tuple(added_seeds), looks=seed_counts)
        exit_code = submit(look, RayTuneRunner(console))
        if can_choose and not exit_code:
            can_choose = False
            if settings := _choose_evaluation(*_test_claims(submission, claims, catalogue), console):
                exit_code = submit(
                    look.with_choices(added_evaluations={DECIDING_EVALUATION: settings}), RayTuneRunner(console)
                )
        if exit_code:
            return exit_code
        source, verdicts = _test_claims(submission, claims, catalogue)
        with warn_on_error("the display of the verdicts"):
            for verdict in with_outlooks(verdicts, CommandAdvisor([source], catalogue)):
                # No advice on more seeds, because this loop adds them.
                result = describe_verdict(verdict if num_seeds == max_seeds else replace(verdict, more_seeds=None))
                text = expand_cli_commands(
                    f"with {num_seeds} seeds, claim {verdict.claim.id}: {result}",
                    submission.runs_dir,
                    submission.options.uri,
                )
                console.print(text, soft_wrap=True)
        if not any(verdict.status is ClaimStatus.undecided or verdict.awaits_gain for verdict in verdicts):
            break
    return 0


def plan_interim_seed_counts(planned: int, max_seeds: int) -> tuple[int, ...]:
    """The numbers of seeds at which claims are tested: ``(5, 7, 9, 10)`` from 5 to 10."""
    if max_seeds <= planned:
        raise ConfigError(f"--max-seeds {max_seeds} leaves nothing to add to the {planned} seeds of the sweep file")
    return (*range(planned, max_seeds, SEEDS_PER_LOOK), max_seeds)


def _can_choose_evaluation(submission: Submission) -> bool:
    """If the first seeds are done, or seeds were added, the claims may have been tested, so it is too late."""
    rows = read_ledger(submission.sweep_dir)
    initial_rows = [row for row in rows if row.seed in submission.spec.seeds]
    return not rows or sum(row.is_trained for row in initial_rows) < len(initial_rows) == len(rows)


def _choose_evaluation(source: Runs, verdicts: Sequence[ClaimVerdict], console: Console) -> tuple[str, ...]:
    """The settings of an evaluation that saves time compared with more seeds; none if the trials' is precise enough."""
    responses = None
    with warn_on_error("the estimate of the evaluation's size"):
        responses = choose_reevaluation_k(verdicts, source)
    if not responses:
        return ()
    text = f"{responses} responses to each problem take less time than more seeds: evaluating all trials"
    console.print(text, soft_wrap=True)
    return list_size_settings(responses, choose_problems_option(source))


def _test_claims(
    submission: Submission, claims: Collection[int], catalogue: ClaimCatalogue
) -> tuple[Runs, list[ClaimVerdict]]:
    """The sweep's runs, and the verdicts on `claims`."""
    [source] = open_sources([submission.spec.name], submission.runs_dir, submission.options.uri)
    [source], catalogue = select_claimed_evaluation([source], catalogue)
    return source, evaluate_claims([source], catalogue, only=claims)


def _check_claims_testable(claims: Collection[int], catalogue: ClaimCatalogue, spec: SweepSpec) -> None:
    known = [claim.id for claim in catalogue.claims]
    for number in claims:
        if number not in known:
            raise ConfigError(f"--until-decided {number}: the claims are {', '.join(map(str, known))}")
    list_compared_variants(claims, catalogue, spec)


def list_compared_variants(claims: Collection[int], catalogue: ClaimCatalogue, spec: SweepSpec) -> set[str]:
    """The variants that these claims compare. Raises `ConfigError` if the sweep lacks one."""
    variants: set[str] = set()
    if catalogue.names_methods and "algorithm.sign" in list_first_settings(spec):
        common = [f"scale={spec.scale}", *spec.overrides]
        configs = {label: compose([*common, *overrides]) for label, overrides in spec.variants.items()}
        catalogue = apply_method_matches(catalogue, match_configs(configs, catalogue.roles.values()))
    catalogue = catalogue.for_variants(spec.variants)
    for claim in catalogue.claims:
        if claim.id in claims:
            labels = catalogue.list_needed_variants(claim)
            if absent := [label for label in labels if label not in (*spec.variants, UNTRAINED_VARIANT)]:
                if question := catalogue.role_questions.get(absent[0]):
                    raise ConfigError(f"claim {claim.id}: {question}")
                raise ConfigError(
                    f"claim {claim.id} compares {', '.join(absent)}, which is not in sweep {spec.name}: name another "
                    "claim, or add the variant"
                )
            variants.update(labels)
    return variants


def _check_looks_match_plan(submission: Submission, seed_counts: tuple[int, ...]) -> None:
    plan = read_plan(submission.sweep_dir)
    if plan is None or tuple(plan.get("looks", ())) == seed_counts:
        return
    planned = plan.get("looks") or "none"
    raise ConfigError(
        f"sweep {submission.spec.name} was begun with other looks ({planned}), and its results may be known: give the "
        "same --max-seeds, or the sweep another name"
    )
