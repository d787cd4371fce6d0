"""Gives the roles of a built-in claims file to the variants that have their settings."""

from dataclasses import replace

from minrl.analysis.claims.catalogue import ClaimCatalogue
from minrl.analysis.runs import Runs
from minrl.analysis.runs.methods import MethodMatches, find_methods
from minrl.core.notes import print_note_once


def assign_roles(catalogue: ClaimCatalogue, runs: Runs) -> ClaimCatalogue:
    """The claims with the labels of these runs. The roles of a user's file are labels already, and do not change."""
    if not catalogue.names_methods:
        return catalogue
    return apply_method_matches(catalogue, find_methods(runs, catalogue.roles.values()))


def apply_method_matches(catalogue: ClaimCatalogue, matches: MethodMatches) -> ClaimCatalogue:
    """The claims of a built-in file, with the variants that were found for its methods."""
    return replace(
        catalogue,
        roles={role: matches.get_label(method) for role, method in catalogue.roles.items()},
        names_methods=False,
        absent_methods=matches.absent,
        role_questions={matches.get_label(method): text for method, text in matches.questions.items()},
        role_caveats={matches.get_label(method): text for method, text in matches.caveats.items()},
    )


def report_doubtful_roles(catalogue: ClaimCatalogue) -> None:
    """Prints what `assign_roles` could not decide by the settings alone, for the roles that the claims need."""
    for label in dict.fromkeys(label for claim in catalogue.claims for label in catalogue.list_needed_variants(claim)):
        if note := catalogue.role_questions.get(label) or catalogue.role_caveats.get(label):
            print_note_once(note)
