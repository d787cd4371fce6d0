"""How many trials run at a time on a machine that is only named."""

import pytest

from minrl.config.accelerators import MachineSpec
from minrl.config.compose import compose
from minrl.trainer.trial.forecast.placement import gpu_reservation_per_rank, max_concurrent_trials, max_ranks_per_node

EIGHT, TWO_NODES = MachineSpec("h100-80gb", 8), MachineSpec("h100-80gb", 8, nodes=2)


@pytest.mark.parametrize(
    ("gpus", "ranks", "needed", "machine", "trials"),
    [
        (1, 1, 0.2, EIGHT, 8),
        (1, 4, 0.2, EIGHT, 2),
        (1, 8, 0.2, TWO_NODES, 2),
        (1, 16, 0.2, EIGHT, 0),
        (2, 1, 0.2, EIGHT, 4),
        (0.5, 1, 0.2, EIGHT, 16),
        (0.4, 1, 0.2, EIGHT, 16),  # two on each, and a fifth of it is left
        (0.1, 1, 0.1, EIGHT, 80),
        (0.25, 1, 0.3, EIGHT, 24),  # four would need 1.2 times its memory
        (0.25, 1, 1.4, EIGHT, 8),
        (0.25, 1, None, EIGHT, 32),
    ],
)
def test_trials_run_where_there_is_room_for_them(
    gpus: float, ranks: int, needed: float | None, machine: MachineSpec, trials: int
) -> None:
    engine = ["engine=deepspeed", f"engine.ranks={ranks}"] if ranks > 1 else []
    assert max_concurrent_trials(compose([f"resources.gpus={gpus}", *engine]), machine, needed) == trials


def test_a_trial_reserves_what_it_needs_of_a_shared_gpu_and_no_less_than_was_asked() -> None:
    shared, alone, cpu = (compose([f"resources.gpus={gpus}"]) for gpus in (0.25, 1, 0))
    assert [gpu_reservation_per_rank(shared, needed) for needed in (0.1, 0.3, 2.0, None)] == [0.25, 0.3, 1.0, 0.25]
    assert (gpu_reservation_per_rank(alone, 0.3), gpu_reservation_per_rank(cpu, 0.3)) == (1, 0)
    assert max_ranks_per_node(2, 0.3333) == 6
