"""Results as the JSON that commands print with `--json`."""

import json
import os
from pathlib import Path

from minrl.api.arguments import PathLike
from minrl.api.claim_tests import ClaimResults
from minrl.api.differences import DifferenceTable
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.outputs import write_output
from minrl.extras.gate.result import Gate


def format_result_json(result: DifferenceTable | Gate | ClaimResults) -> str:
    """Formats a result as JSON that ends with a line break."""
    if isinstance(result, DifferenceTable | Gate):
        return json.dumps(result.record, indent=1, allow_nan=False) + "\n"
    if not isinstance(result, ClaimResults):
        raise ConfigError(
            f"a {type(result).__name__} has no JSON: give the result of study.table, study.require or study.test_claims"
        )
    # Imported here, so that `minrl compare` starts faster.
    from minrl.analysis.publication.verdicts.files import verdicts_to_json

    return verdicts_to_json(result.verdicts)


def save_json(result: DifferenceTable | Gate | ClaimResults, path: PathLike) -> Path:
    """Writes a result as the JSON of ``minrl compare --json`` or ``minrl claims --json``.

    Args:
        result: The result of `Study.table`, `Study.require` or `Study.test_claims`.
        path: The file to write. An existing file is replaced.

    Returns:
        The path of the file.

    Raises:
        ConfigError: If the result has another type.

    Example:
        >>> minrl.save_json(study.table("grpo"), "compare.json").name
        'compare.json'
    """
    file = parse_user_path(os.fspath(path), "path")
    write_output(file, format_result_json(result))
    return file
