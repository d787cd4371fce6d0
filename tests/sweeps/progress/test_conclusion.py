"""What a finished sweep recommends."""

from collections.abc import Sequence

import pytest

from minrl.sweeps.progress.conclusion import suggest_add_seeds_command


@pytest.mark.parametrize(
    ("seeds", "added"), [([0, 1], "2-4"), ([0, 1, 2, 3], "4"), ([0, 7], "8-10"), ([0, 1, 2, 3, 4], None)]
)
def test_seeds_are_recommended_up_to_five(seeds: Sequence[int], added: str | None) -> None:
    found = suggest_add_seeds_command(seeds * 2, "my sweep.yaml")  # two variants
    assert found == (None if added is None else f"sweep 'my sweep.yaml' --add-seeds {added}")
