"""Writes a changed sweep as an ordinary sweep file."""

import re
import textwrap
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from minrl.config.bare_words import BARE_WORDS
from minrl.core.errors import ConfigError
from minrl.core.outputs import write_output
from minrl.core.values import read_yaml
from minrl.sweeps.file.schema import list_sweep_keys
from minrl.sweeps.file.spec import SweepSpec, list_built_in_modules

GENERATED_FILE_SUFFIX = "_from_command.yaml"
GENERATED_FILE_MARKER = "# `minrl sweep` wrote this file from its command line, and writes it again each time.\n"
KEY_COMMENTS = {
    "name": "The runs go to runs/NAME. Commands on results take this name.",
    "scale": "A preset of model, data and machine. `minrl init` without arguments lists the scales.",
    "overrides": "Settings for all trials, e.g. trainer.steps=100. See docs/reference/settings.md (`minrl init docs`).",
    "variants": "The label and the settings of each variant. Delete a line to leave one out.",
    "axes": "Each variant that uses such a setting runs with each of its values.",
    "search": "Each variant gets its best value. Values that lose get no more seeds.",
    "evaluations": "Further benchmarks for the saved models.",
    "seeds": "Each variant runs once with each seed. You can add seeds later: finished trials are kept.",
}
_TOP_LEVEL_KEY = re.compile(r"([a-z_]+):")
_INLINE_OVERRIDES = re.compile(r"^overrides: \[.*\](?P<comment>.*)", re.MULTILINE)
_OVERRIDE_WIDTH = 32  # characters before the comment of an override


class SweepDumper(yaml.SafeDumper):
    """Writes texts such as "None" in quotes, which a sweep file needs for them."""


_BARE_WORD = re.compile(f"(?:{'|'.join(BARE_WORDS)})$", re.IGNORECASE)
SweepDumper.add_implicit_resolver("!bare_word", _BARE_WORD, None)


def format_commented_sweep(
    original: SweepSpec, spec: SweepSpec, notes: Sequence[str], override_comments: Sequence[str] = ()
) -> str:
    """The file of a built-in sweep, with the values of `spec`. Parts that are unchanged keep their own comments.

    `override_comments` follow the last override.
    """
    heading, blocks = _split_yaml_blocks(Path(original.source).read_text())
    if spec.scale != original.scale:  # the rest of the comment describes the runs at that scale
        heading = _format_comment(original.about)
    for key, value in _find_changed_keys(original, spec).items():
        blocks[key] = "" if value is None else _format_yaml_block(key, value)
    if override_comments or blocks.get("overrides"):
        blocks["overrides"] = _format_overrides_as_lines(blocks.get("overrides", ""), spec.overrides)
        blocks["overrides"] += "".join(f"  # {comment}\n" for comment in override_comments)
    leading_keys = [key for key in ("name", "scale", "overrides") if key in blocks]
    parts = [heading + "".join(_format_comment(f"Note: {note}.") for note in notes)]
    for key in dict.fromkeys([*leading_keys, *blocks]):
        if blocks[key]:
            parts.append(_format_key_comment(key) + blocks[key])
    return "\n".join(parts)


def format_sweep_content(content: Mapping[str, Any], heading: str) -> str:
    """A sweep file with these keys, each under its comment."""
    blocks = [_format_key_comment(key) + _format_yaml_block(key, content[key]) for key in content]
    return "\n".join([_format_comment(heading), *blocks])


def _format_key_comment(key: str) -> str:
    return _format_comment(KEY_COMMENTS.get(key) or list_sweep_keys()[key].comment)


def format_inactive_override(override: str, meaning: str) -> str:
    """The text of a comment that is a line of `overrides` without its ``#``."""
    return f"- {_format_inline_yaml(override):<{_OVERRIDE_WIDTH}}  # {meaning}"


def _format_overrides_as_lines(block: str, overrides: Sequence[str]) -> str:
    """The block `overrides` with a line for each override, so that a user can add lines. Comments are kept."""
    if match := _INLINE_OVERRIDES.search(block):
        key, _, lines = _format_yaml_block("overrides", overrides).partition("\n")
        return f"{block[: match.start()]}{key}{match['comment']}\n{lines}"
    return f"{block.rstrip() or 'overrides:'}\n"


def write_new_sweep_file(file: Path, text: str, original: SweepSpec) -> list[Path]:
    """Writes the file, and next to it the code that it needs. Returns what was written.

    Raises `ConfigError` before it writes anything if that would replace a file.
    """
    if file.exists() or file.is_symlink():
        raise ConfigError(f"{file} exists already: remove it, or choose another file with --out")
    return _write_file_and_modules(file, text, original)


def write_changed_sweep_file(original: SweepSpec, spec: SweepSpec) -> Path:
    """Writes the sweep that a command line has changed, so that later commands can name it. Returns the file."""
    folder = Path() if original.is_built_in else original.folder
    file = folder / f"{spec.name}{GENERATED_FILE_SUFFIX}"
    if file.exists() and GENERATED_FILE_MARKER.encode() not in file.read_bytes():
        raise ConfigError(f"{file} was not written by `minrl sweep`, which would overwrite it: rename it")
    content = read_yaml(Path(original.source)) | _find_changed_keys(original, spec)
    blocks = [_format_yaml_block(key, value) for key, value in content.items() if value is not None]
    _write_file_and_modules(file, f"{_format_comment(spec.about)}\n{GENERATED_FILE_MARKER}{''.join(blocks)}", original)
    return file


def _write_file_and_modules(file: Path, text: str, original: SweepSpec) -> list[Path]:
    contents = {}
    for module in list_built_in_modules(original):
        copy = file.with_name(module.name)
        if not copy.exists():
            contents[copy] = module.read_bytes()
        elif copy.is_dir() or copy.read_bytes() != module.read_bytes():
            raise ConfigError(f"{copy} differs from the code that {original.name} needs: use another folder")
    contents[file] = text.encode()
    try:
        for path, content in contents.items():
            write_output(path, content)
    except OSError as error:
        raise ConfigError(f"{file} cannot be written: {error.strerror or error}") from error
    return list(reversed(contents))


def _find_changed_keys(original: SweepSpec, spec: SweepSpec) -> dict[str, Any]:
    """The new value of each key that has changed; None for one that is gone."""
    keys = ("name", "scale", "overrides", "variants", "seeds", "priority", "resources", "concurrency", "tuned")
    changed = {key: getattr(spec, key) or None for key in keys if getattr(spec, key) != getattr(original, key)}
    if spec.display_names != original.display_names:
        changed["display_names"] = spec.display_names.to_dict() or None
    return changed


def _split_yaml_blocks(text: str) -> tuple[str, dict[str, str]]:
    """The comment at the top, and the lines of each key, with the comments right above it."""
    heading = ""
    pending_comments = ""
    key = None
    blocks: dict[str, str] = {}
    for line in text.splitlines(keepends=True):
        if match := _TOP_LEVEL_KEY.match(line):
            key = match[1]
            blocks[key] = pending_comments + line
            pending_comments = ""
        elif key is None:
            heading += line
        elif line.startswith("#"):
            pending_comments += line
        else:
            blocks[key] += line
    return heading, blocks


def _format_yaml_block(key: str, value: Any) -> str:
    if key == "overrides":
        return "overrides:\n" + "".join(f"  - {_format_inline_yaml(override)}\n" for override in value)
    if isinstance(value, Mapping):
        return f"{key}:\n" + "".join(
            f"  {_format_inline_yaml(name)}: {_format_inline_yaml(entry)}\n" for name, entry in value.items()
        )
    return f"{key}: {_format_inline_yaml(value)}\n"


def _format_inline_yaml(value: Any) -> str:
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_format_inline_yaml, value))}]"
    quotes = '"' if isinstance(value, str) and not value.isprintable() else None
    in_a_list = yaml.dump(
        [value], Dumper=SweepDumper, default_flow_style=True, default_style=quotes, allow_unicode=True, width=10**9
    )
    return in_a_list.strip()[1:-1]


def _format_comment(text: str) -> str:
    return "".join(f"# {line}\n" for line in textwrap.wrap(text, 118))
