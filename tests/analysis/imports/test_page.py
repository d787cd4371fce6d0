"""The commands of docs/reference/import.md work, in their order, in a folder with the files that the page names."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from tests.conftest import Minrl

DATA = Path(__file__).parent / "data"
PAGE = Path(__file__).parents[3] / "docs" / "reference" / "import.md"


@pytest.mark.long
def test_the_commands_of_the_page_work(minrl: Minrl, tmp_path: Path) -> None:
    shutil.copy(DATA / "final_scores.csv", tmp_path / "scores.csv")
    shutil.copy(DATA / "mlflow" / "mlflow.db", tmp_path)
    shutil.copytree(DATA / "wandb", tmp_path / "wandb")
    shutil.copytree(DATA / "trl", tmp_path / "outputs")
    blocks = re.findall(r"```bash\n(.*?)```", PAGE.read_text(), re.DOTALL)
    commands = [shlex.split(line, comments=True) for block in blocks for line in block.splitlines()]
    commands = [command for command in commands if "dashboard" not in command]  # which takes ten seconds
    assert len(commands) > 6
    for command in commands:
        done = minrl(*command[1:])
        assert done.returncode == 0, f"{shlex.join(command)}: {done.stderr}"
