from __future__ import annotations

import os
import sys

import pytest

from minrl.trainer.custom_code.loading import BESIDE, hide_no_package


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (["here", "scripts", "packages"], ["scripts", "packages", "here"]),  # as Ray leaves it
        (["here", "scripts", "here", "packages"], ["scripts", "here", "packages"]),  # and PYTHONPATH names it
        (["scripts", "here", "packages"], ["scripts", "here", "packages"]),  # code that was sent to a cluster
    ],
)
def test_only_what_ray_has_put_first_moves(
    before: list[str], after: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(BESIDE, raising=False)
    monkeypatch.setattr(sys, "path", [os.getcwd() if place == "here" else place for place in before])
    hide_no_package()
    assert sys.path == [os.getcwd() if place == "here" else place for place in after]
