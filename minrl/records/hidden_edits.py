"""Finds the edits that minrl 0.9 did not see, because it compared settings after masking all that looked like a secret.

It kept the trial for the new value, and sometimes wrote that value into the trial's config.yaml.
"""

import re
from collections.abc import Mapping
from typing import Any

from minrl.config import TrialConfig
from minrl.core.masking import mask_certain_secrets
from minrl.core.values import parse_scalar
from minrl.records.environment import TrialEnvironment

_WORDS = r"(?i:key|token|pass|pw|secret|auth|bearer|cookie|credential|sig)"
_SUSPECT_NAME = re.compile(_WORDS)
_SUSPECT_TEXT = re.compile(rf"{_WORDS}[\w-]{{0,40}}[\"']?[=: ]|://[^/\s]*@|\bsk-")


def find_hidden_edits(before: Mapping[str, Any], after: Mapping[str, Any]) -> dict[str, Any]:
    """The values in `before` that differ in `after`, if that release may have masked them. Both are by dotted name."""
    return {
        key: mask_certain_secrets(old, key)
        for key, old in before.items()
        if after.get(key) not in (old, None)
        and _was_suspect(key, old)
        and mask_certain_secrets(old, key) != mask_certain_secrets(after[key], key)
    }


def read_hidden_edits(environment: TrialEnvironment) -> dict[str, Any]:
    """The first values of the settings with which a trial was resumed after such an edit."""
    former: dict[str, Any] = {}
    for change in reversed(environment.get("changes", ())):
        for key, (old, new) in change.get("settings", {}).items():
            former |= find_hidden_edits({key: old}, {key: new})
    return former


def find_unrecorded_edits(submitted: Mapping[str, Any], config: TrialConfig) -> dict[str, Any]:
    """`read_hidden_edits` for the trials of commands, which record no changes. submitted: their first settings."""
    before, after = (
        {f"program.values.{name}": value for name, value in values.items()}
        for values in (submitted.get("program", {}).get("values", {}), config.program.values)
    )
    return find_hidden_edits(before, after)


def _was_suspect(key: str, value: object) -> bool:
    is_custom = key.startswith(("program.values.", "program.command")) or "params." in key
    is_text = isinstance(value, list) or (isinstance(value, str) and isinstance(parse_scalar(value), str))
    return is_custom and is_text and bool(_SUSPECT_NAME.search(key) or _SUSPECT_TEXT.search(str(value)))
