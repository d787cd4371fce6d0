"""The extras are built on sweeps, and their tests use the same fixtures."""

from tests.sweeps.conftest import (  # noqa: F401
    base_for,
    bases,
    minrl,
    minrl_process,
    recorded_here,
    runs_dir,
    second_long,
    start,
    store_of_runs,
    trained_here,
    write_spec,
)
