"""The importers train nothing, so their tests use the plain command and not that of sweeps."""

from tests.conftest import minrl  # noqa: F401
