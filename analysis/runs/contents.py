"""What a run's records contain. The rest of `analysis` asks this, and never who has trained the run.

A trial's settings are either those of the schema, or a `program` with its own values. In the second case, the schema's
settings are only defaults, and its metrics may have any name and meaning. The same holds for imported runs.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
import pandas as pd

PROGRAM_KEY = "program.command"  # if runs differ in it, their other settings cannot be compared
_FOLDER_KEY, _VALUES_PREFIX = "program.folder", "program.values."


def find_standard_runs(table: pd.DataFrame) -> npt.NDArray[np.bool_]:
    """For each row of a run table, whether the schema's settings can describe it. Imported runs lack them."""
    return table[PROGRAM_KEY].isna().to_numpy() if PROGRAM_KEY in table else np.ones(len(table), dtype=bool)


def list_setting_columns(name: str) -> tuple[str, ...]:
    """The columns that may have the setting which a sweep file calls `name`."""
    return name, _VALUES_PREFIX + name


def name_setting_column(column: str) -> str:
    """The name that a sweep file has for this setting."""
    return column.removeprefix(_VALUES_PREFIX)


def are_standard_settings(settings: Mapping[str, Any]) -> bool:
    """Like `find_standard_runs`, for the flattened settings of one trial."""
    return settings.get(PROGRAM_KEY) is None


def is_standard_setting(column: str) -> bool:
    """Whether this column has a setting of the schema, and not a program or one of its values."""
    return not column.startswith("program.")


def strip_table_paths(table: pd.DataFrame) -> pd.DataFrame:
    """A run table with only the name of each program's folder. Its path is of no use on other machines."""
    if _FOLDER_KEY not in table or find_standard_runs(table).all():
        return table
    names = table[_FOLDER_KEY].map(lambda path: Path(path).name, na_action="ignore")
    return table.assign(**{_FOLDER_KEY: names.astype("string")})


def strip_plan_paths(content: Any) -> Any:
    """Like `strip_table_paths`, for a plan."""
    if not isinstance(content, Mapping):
        return content
    stripped = {key: strip_plan_paths(value) for key, value in content.items()}
    if isinstance(program := stripped.get("program"), dict) and program.get("folder"):
        program["folder"] = Path(program["folder"]).name
    return stripped
