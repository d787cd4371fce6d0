"""Runs `trl_script.py` once for each probe folder and JSON of settings, and imports TRL only once.

python forking.py FOLDER JSON [FOLDER JSON ...]
"""

import multiprocessing
import runpy
import sys
from pathlib import Path

from trl import GRPOTrainer  # noqa: F401

SCRIPT = str(Path(__file__).with_name("trl_script.py"))


def train(folder: str, settings: str) -> None:
    sys.path.insert(0, folder)
    sys.argv = [SCRIPT, settings]
    runpy.run_path(SCRIPT, run_name="__main__")


if __name__ == "__main__":
    for arguments in zip(sys.argv[1::2], sys.argv[2::2], strict=True):
        process = multiprocessing.get_context("fork").Process(target=train, args=arguments)
        process.start()
        process.join()
        if process.exitcode:
            sys.exit(f"TRL has failed with the settings {arguments[1]}")
