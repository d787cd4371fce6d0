"""Other packages' remarks do not get into what a command prints."""

import os
import subprocess
import sys

import pytest


@pytest.mark.long
def test_deepspeed_says_nothing_where_it_finds_no_gpu() -> None:
    asks = "import minrl.trainer; "
    asks += "from deepspeed.accelerator import get_accelerator; print(get_accelerator().device_name())"
    unset = {name: value for name, value in os.environ.items() if name != "DS_ACCELERATOR"}
    environment = {**unset, "CUDA_VISIBLE_DEVICES": ""}
    said = subprocess.run([sys.executable, "-c", asks], env=environment, capture_output=True, text=True, check=True)
    assert (said.stdout, said.stderr) == ("cpu\n", "")
