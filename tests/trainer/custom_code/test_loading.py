import os
import sys

import pytest

from minrl.trainer.custom_code.loading import SEARCH_FOLDER_ENV_VAR, move_cwd_last_in_sys_path


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (["here", "scripts", "packages"], ["scripts", "packages", "here"]),  # as Ray leaves it
        (["here", "scripts", "here", "packages"], ["scripts", "here", "packages"]),  # and PYTHONPATH names it
        (["scripts", "here", "packages"], ["scripts", "here", "packages"]),  # code that was sent to a cluster
    ],
)
def test_cwd_moves_in_sys_path_only_if_ray_put_it_first(
    before: list[str], after: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv(SEARCH_FOLDER_ENV_VAR, raising=False)
    monkeypatch.setattr(sys, "path", [os.getcwd() if place == "here" else place for place in before])
    move_cwd_last_in_sys_path()
    assert sys.path == [os.getcwd() if place == "here" else place for place in after]
