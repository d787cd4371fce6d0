"""Reads claims files of the first releases.

In these files each test had its own `margin`, and there was no `relevant` section.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from minrl.core.notes import print_note_once
from minrl.core.values import read_yaml

SECTIONS = {"roles", "reference", "questions", "claims"}  # those files had to have all of them
_IN_NATS = {"difference": 0.01, "because": "the probability of a sampled token changes by one per cent"}
# Those files could use these endpoints. The built-in file does not test them today, so it has no values for them.
_FORMER_RELEVANT = {
    "crossover_step": {"difference": 1, "because": "a curve is logged once a step"},
    **dict.fromkeys(("entropy_late", "entropy_auc", "kl_early", "kl_late"), _IN_NATS),
}


def upgrade_claims_format(content: Any, path: Path, built_in: Path) -> Any:
    """Adds `relevant` to the content of a claims file from the first releases. Other content is returned unchanged.

    The relevant difference of an endpoint is its smallest margin in the file, or else the value in `built_in`.
    """
    if not isinstance(content, dict) or "relevant" in content or not content.keys() >= SECTIONS:
        return content
    print_note_once(
        f"{path} has the format of an earlier release; `relevant` now sets the smallest difference that matters"
    )
    defaults = read_yaml(built_in)["relevant"]
    return {**content, "relevant": {**_FORMER_RELEVANT, **defaults, **_find_smallest_margins(content["claims"])}}


def _find_smallest_margins(claims: Any) -> dict[str, dict[str, Any]]:
    """The smallest margin of each endpoint. Invalid entries are skipped here, and reported when the file is checked."""
    if not isinstance(claims, list):
        return {}
    margins: dict[str, float] = {}
    for claim in claims:
        for test in _list_test_entries(claim):
            endpoint = test.get("endpoint")
            margin = test.get("margin")
            if isinstance(endpoint, str) and isinstance(margin, int | float) and not isinstance(margin, bool):
                margins[endpoint] = min(margin, margins.get(endpoint, margin))
    return {endpoint: {"difference": margin, "because": "the margin of a test"} for endpoint, margin in margins.items()}


def _list_test_entries(claim: Any) -> list[Mapping[str, Any]]:
    sections = [claim.get(key) for key in ("tests", "beside")] if isinstance(claim, dict) else []
    return [test for tests in sections if isinstance(tests, list) for test in tests if isinstance(test, dict)]
