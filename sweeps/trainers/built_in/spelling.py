"""Rejects overrides that YAML has read in another way than the user meant."""

import itertools
import re
from pathlib import Path

from minrl.config.compose import (
    check_unquoted_value,
    is_free_form,
    override_key,
)
from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.core.values import UnquotedScalar, read_yaml
from minrl.sweeps.grid.sweep_grid import SweepGrid


def check_unquoted_axis_values(spec: SweepGrid, path: Path) -> None:
    """Only the file shows which texts on an axis have quotes."""
    if not spec.all_axes:
        return
    for section, content in read_yaml(path, as_text=True).items():
        if section not in ("axes", "search") or not isinstance(content, dict):
            continue
        axes = (entry.items() if isinstance(entry, dict) else [(key, entry)] for key, entry in content.items())
        for key, values in itertools.chain.from_iterable(axes):
            for value in itertools.chain.from_iterable(item if isinstance(item, list) else [item] for item in values):
                if isinstance(value, UnquotedScalar):
                    check_unquoted_value(key, value, f"{path}: {section}.{key}")


def check_no_cut_text(spec: SweepGrid, path: Path) -> None:
    """YAML reads ``####`` as the start of a comment, but in a prompt it is GSM8K's marker of the answer."""
    text = decode_text(path.read_bytes())
    for override in itertools.chain(spec.overrides, *spec.variants.values()):
        key = override_key(override)
        if is_free_form(key) and override[-1] not in "'\"" and re.search(rf"{re.escape(override)}[ \t]+###", text):
            raise ConfigError(f"{path}: a comment begins at ### and cuts off {key}. Put the whole setting in quotes")
