"""What a machine has: cores, by the time that control groups allow, and packages."""

import pytest

from minrl.config import machine
from minrl.config.compose import compose
from minrl.core.errors import MissingError


def test_a_missing_client_of_wandb_is_reported_with_the_command_that_installs_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(machine, "find_spec", lambda name: None)
    machine.check_wandb_installed(compose([]))
    with pytest.raises(MissingError, match=r"needs the package wandb, which is not installed: run .*install .*wandb"):
        machine.check_wandb_installed(compose(["tracking.wandb=true"]))
