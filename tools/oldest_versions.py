"""Prints constraints for pip with the oldest versions that pyproject.toml allows. `make test-oldest` uses them.

They cover what users have already installed: Ray, SQLAlchemy and the packages of the small installation.
"""

import re
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[1]
FOR_SWEEPS = ("ray", "sqlalchemy")
LOWER_LIMIT = re.compile(r"(?P<name>[\w-]+)(\[.*\])?[>=]=(?P<version>[\d.]+)")


def main() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    small = tomllib.loads((ROOT / "skinny" / "pyproject.toml").read_text())
    names = [*small["tool"]["hatch"]["metadata"]["hooks"]["custom"]["keep"], *FOR_SWEEPS]
    limits = {match["name"]: match["version"] for match in map(LOWER_LIMIT.match, project["dependencies"]) if match}
    for name in names:
        print(f"{name}=={limits[name]}")


if __name__ == "__main__":
    main()
