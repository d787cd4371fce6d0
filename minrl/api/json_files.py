"""Results as the JSON that commands print with `--json`."""

from __future__ import annotations

import json
import os
from pathlib import Path

from minrl.analysis.compare.gate import Gate
from minrl.api.arguments import PathLike
from minrl.api.claim_tests import ClaimResults
from minrl.api.differences import DifferenceTable
from minrl.core.errors import ConfigError
from minrl.core.files import local_path, write_atomically


def json_text(result: DifferenceTable | Gate | ClaimResults) -> str:
    """It ends with a line break."""
    if isinstance(result, DifferenceTable | Gate):
        return json.dumps(result.record, indent=1, allow_nan=False) + "\n"
    if not isinstance(result, ClaimResults):
        raise ConfigError(
            f"a {type(result).__name__} has no JSON: give the result of study.table, study.require or study.test_claims"
        )
    from minrl.analysis.publication.verdicts.files import as_json  # only here, so that `minrl compare` starts faster

    return as_json(result.verdicts)


def save_json(result: DifferenceTable | Gate | ClaimResults, path: PathLike) -> Path:
    """Writes what `minrl compare --json` or `minrl claims --json` prints, and returns the path. Replaces the file.

    result: of `Study.table`, `Study.require` or `Study.test_claims`. Raises `ConfigError` for anything else.
    """
    file = local_path(os.fspath(path), "path")
    write_atomically(file, json_text(result))
    return file
