"""Commands on small inputs spend most of their time on imports, so they must not import what they do not use."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR

pytestmark = pytest.mark.long

HEAVY = {"torch", "mlflow", "ray", "scipy.stats", "omegaconf", "hydra", "google.protobuf"}
HEAVY |= {"scipy.optimize", "scipy.interpolate"}
FOR_DRAWING = {"plotly.basedatatypes", "kaleido", "starlette"}


@pytest.mark.release
@pytest.mark.parametrize(
    ("arguments", "unused"),
    [
        (["compare", "scores.csv", "--against", "grpo"], FOR_DRAWING | {"jinja2"}),
        (["figures", "scores.csv", "--no-png"], {"kaleido", "starlette"}),
        (["claims", str(BUILT_IN_ARCHIVES_DIR / "real_model.zip")], FOR_DRAWING),
    ],
    ids=["compare", "figures", "claims"],
)
def test_commands_import_no_heavy_package_that_they_do_not_use(
    tmp_path: Path, arguments: list[str], unused: set[str]
) -> None:
    rows = [
        f"{name},{seed},0.{5 + place}{seed**place}" for place, name in enumerate(["grpo", "raft"]) for seed in range(4)
    ]
    (tmp_path / "scores.csv").write_text("\n".join(["variant,seed,accuracy", *rows]))
    command = [sys.executable, "-X", "importtime", "-m", "minrl", *arguments]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    imported = set(re.findall(r"^import time:.*\| +(\S+)$", done.stderr, re.MULTILINE))
    assert "pandas" in imported
    assert not imported & (HEAVY | unused)
