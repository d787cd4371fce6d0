"""Finds out whether runs are a confirmation: new seeds whose claims were named before they were trained.

`minrl sweep --confirm` trains them as a separate sweep, and writes the claims into its plan.
"""

import logging
import re
from collections.abc import Collection, Mapping, Sequence

from minrl.analysis.claims.catalogue import ClaimCatalogue
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.core.errors import ConfigError
from minrl.core.seeds import parse_seeds
from minrl.records.plan import EMPTY_PLAN, Plan

log = logging.getLogger(__name__)

_SUFFIX = re.compile(r"_confirm_\d+-\d+$")


def name_confirmation_sweep(sweep: str, seeds: Collection[int]) -> str:
    """``clipping_confirm_10-19``: the sweep that trains these seeds as a confirmation of `sweep`."""
    return f"{strip_confirmation_suffix(sweep)}_confirm_{min(seeds)}-{max(seeds)}"


def strip_confirmation_suffix(sweep: str) -> str:
    """The sweep that a confirmation belongs to. Other names are returned unchanged."""
    return _SUFFIX.sub("", sweep)


def parse_claim_ids(text: str, option: str) -> tuple[int, ...]:
    """The ids in ``3,6`` or ``3-6``. Raises `ConfigError` for other text."""
    try:
        return parse_seeds(text)
    except ConfigError as error:
        raise ConfigError(f"{option} {text!r} is not a list of claims: write for example 3,6") from error


def build_claim_declaration(catalogue: ClaimCatalogue, ids: Collection[int]) -> dict[str, str]:
    """These claims as a plan records them. Raises `ConfigError` for an unknown id."""
    statements = {claim.id: claim.statement for claim in catalogue.claims}
    if unknown := sorted(set(ids) - set(statements)):
        raise ConfigError(f"--confirm {unknown[0]}: unknown claim; the claims are {format_seed_ranges(statements)}")
    return {str(claim_id): statements[claim_id] for claim_id in sorted(ids)}


def get_declared_claims(plan: Plan | None) -> Mapping[str, str]:
    """The `build_claim_declaration` in a plan; empty if the sweep is no confirmation."""
    return dict((plan or EMPTY_PLAN).get("confirms") or {})


def find_preregistered_claims(
    sources: Sequence[Runs], catalogue: ClaimCatalogue, named_ids: Collection[int] | None
) -> tuple[int, ...]:
    """The ids of the claims that these runs confirm; empty if they are an ordinary study.

    named_ids: the claims that the user names, for runs whose plan does not. Raises `ConfigError` if it names others.
    """
    plans = [get_declared_claims(source.plan) for source in sources]
    sweep = next((source.sweep for source, plan in zip(sources, plans, strict=True) if plan), None)
    requested = None if named_ids is None else build_claim_declaration(catalogue, named_ids)
    if sweep is None:
        return tuple(sorted(named_ids or ()))
    planned = plans[0] if len(plans) == 1 else None
    if requested is not None and requested != planned:
        raise ConfigError(f"sweep {sweep} names its claims itself: test it alone, and leave out --confirm")
    if planned is None:
        log.warning("%s is a confirmation: test it alone, or the error rate is above 5%%", sweep)
        return ()
    in_file = build_claim_declaration(catalogue, [claim.id for claim in catalogue.claims])
    if not planned.items() <= in_file.items():
        log.warning("%s confirms claims of another file, so these verdicts are corrected for all claims", sweep)
        return ()
    return tuple(sorted(map(int, planned)))
