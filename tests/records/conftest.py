"""These tests use the trainer's tiny trials."""

from tests.trainer.conftest import bases_dir, make_group, modules_of_its_own, tiny_config, tiny_overrides  # noqa: F401
