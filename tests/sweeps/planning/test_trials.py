"""From a sweep file to its trials."""

import pytest

from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials


def test_a_repeated_variant_is_rejected_before_the_rest_is_composed(write_spec) -> None:
    variants = {"a": ["algorithm=grpo"], "b": ["algorithm=grpo"], "c": ["algorithm=unknown"]}
    with pytest.raises(ConfigError, match="a-seed0 and b-seed0"):
        expand_to_trials(load_spec(write_spec(variants=variants)))
