"""Trains new seeds to confirm claims that are named beforehand (`minrl sweep --confirm`).

The new seeds form a separate sweep with only the variants that the claims compare. Its plan records the claims, so
every test of its runs is corrected for these claims only, and never includes the seeds that suggested them.
"""

from dataclasses import replace
from pathlib import Path

from minrl.analysis.claims.claims_file import find_claims_file, format_claims_option, load_claims
from minrl.analysis.claims.confirmations import (
    build_claim_declaration,
    get_declared_claims,
    name_confirmation_sweep,
    parse_claim_ids,
    strip_confirmation_suffix,
)
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.analysis.runs.source import open_source
from minrl.analysis.statistics.means import MIN_UNITS
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.extras.claims.deciding import list_compared_variants
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.sweeps.file.spec import MAX_LABEL_LENGTH, SweepSpec, parse_spec
from minrl.sweeps.planning.choices import ClaimConfirmation
from minrl.sweeps.planning.restored_file import restore_sweep_content
from minrl.sweeps.planning.trials import list_all_seeds
from minrl.sweeps.running.submission import Submission


def plan_confirmation_sweep(submission: Submission, claim_list: str, file: str | None) -> Submission:
    """Builds the submission that trains the added seeds to confirm the claims in `claim_list`.

    Raises `ConfigError` if the sweep lacks a variant of the claims, or if results of these seeds may be known.
    """
    spec = submission.spec
    seeds = submission.choices.added_seeds
    claims = parse_claim_ids(claim_list, "--confirm")
    if len(seeds) < MIN_UNITS:
        raise ConfigError(
            f"--confirm needs at least {MIN_UNITS} new seeds: add --add-seeds {_suggest_unused_seeds(submission)}"
        )
    catalogue = load_claims(find_claims_file(file, [spec.name]))
    declared = build_claim_declaration(catalogue, claims)
    name = name_confirmation_sweep(spec.name, seeds)
    if len(name) > MAX_LABEL_LENGTH:
        raise ConfigError(f"the name {name} has more than {MAX_LABEL_LENGTH} characters: shorten the sweep's name")
    needed = spec.list_needed_variants(list_compared_variants(claims, catalogue, spec))
    plan = read_plan(submission.runs_dir / name)
    resumes = plan is not None and (get_declared_claims(plan), set(plan["seeds"])) == (declared, set(seeds))
    if not resumes and (used := _list_used_seeds(submission) & set(seeds)):
        raise ConfigError(
            f"results of seed {format_seed_ranges(used)} may be known, so they cannot confirm these claims: "
            f"use --add-seeds {_suggest_unused_seeds(submission)}"
        )
    confirmation_spec = replace(spec.keep_variants(needed), name=name, seeds=seeds)
    confirms = ClaimConfirmation(spec.name, declared, f"claims {name}{format_claims_option(catalogue.file, [name])}")
    return replace(submission, spec=confirmation_spec).with_choices(added_seeds=(), confirms=confirms)


def read_spec_from_archive(archive: str, runs_dir: Path) -> SweepSpec:
    """The sweep of an archive, so that its claims can be confirmed without its file.

    Raises `ConfigError` for runs of another trainer, and if the archive has several sweeps.
    """
    runs = open_source(archive, runs_dir, metric_keys=(keys.REWARD_ACCURACY,))
    required_keys = ("scale", "overrides", "variants", "seeds", "axes")
    if not runs.has_standard_settings or runs.plan is None or not runs.plan.keys() >= set(required_keys):
        raise ConfigError(f"{archive} does not record how to train its runs: give the sweep file")
    return parse_spec(restore_sweep_content(runs.plan) | {"name": strip_confirmation_suffix(runs.sweep)}, archive)


def _list_used_seeds(submission: Submission) -> set[int]:
    """The seeds of the sweep and of its earlier confirmations."""
    spec = submission.spec
    others = [
        folder
        for folder in submission.runs_dir.glob(f"{spec.name}_*")
        if strip_confirmation_suffix(folder.name) == spec.name
    ]
    earlier = (seed for folder in others for seed in (read_plan(folder) or EMPTY_PLAN).get("seeds", ()))
    return {*list_all_seeds(spec, submission.sweep_dir, ()), *earlier}


def _suggest_unused_seeds(submission: Submission) -> str:
    first = max(_list_used_seeds(submission)) + 1
    return f"{first}-{first + max(MIN_UNITS, len(submission.choices.added_seeds)) - 1}"
