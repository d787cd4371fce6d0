"""Which sources are projects on W&B's server. tests/upstream/test_wandb.py reads one with W&B's client."""

import sys

import pytest

from minrl.analysis.imports.formats.wandb_server import parse_wandb_project, read_wandb_project
from minrl.core.errors import ConfigError


@pytest.mark.parametrize(
    "source",
    [
        "wandb:me/gsm8k",
        "https://wandb.ai/me/gsm8k",
        "https://wandb.ai/me/gsm8k/workspace?nw=nwuserme",
        "https://wandb.ai/me/gsm8k/table",
    ],
)
def test_a_project_is_known_by_its_name_and_its_page(source: str) -> None:
    assert parse_wandb_project(source) == "me/gsm8k"


@pytest.mark.parametrize("source", ["wandb", "wandb/me/gsm8k", "https://example.org/me/gsm8k"])
def test_other_sources_are_no_project(source: str) -> None:
    assert parse_wandb_project(source) is None


@pytest.mark.parametrize("source", ["wandb:gsm8k", "https://wandb.ai/me/gsm8k/runs/1a2b"])
def test_other_pages_of_wandb_are_rejected(source: str) -> None:
    with pytest.raises(ConfigError, match="is not a W&B project: give wandb:ENTITY/PROJECT"):
        parse_wandb_project(source)


def test_a_missing_client_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "wandb", None)
    with pytest.raises(ConfigError, match=r"needs wandb: .*install .*wandb"):
        read_wandb_project("me/gsm8k", None)
