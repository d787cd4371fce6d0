"""Writes the descriptions and tags of runs, and keeps those that users have written in MLflow."""

from __future__ import annotations

import html
import json
import re
import textwrap
import zlib
from collections.abc import Mapping
from typing import TYPE_CHECKING

from minrl.core import keys
from minrl.core.masking import mask_secrets
from minrl.records.source import TrialSource
from minrl.records.tracking.sending import MAX_TAG_LENGTH, clean_texts, set_changed_tags

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

_CODE_WIDTH = 90  # characters; a wider block pushes the rest of MLflow's page off the screen
_MARKUP = re.compile(r"([\\`*_{}\[\]()#+.!~=|-])")


def escape_markup(text: str) -> str:
    """Escapes text for Markdown and HTML."""
    return _MARKUP.sub(r"\\\1", html.escape(text, quote=False)).replace("@", "&#64;").replace(":", "&#58;")


def format_code_block(text: str) -> str:
    """Markdown that shows the text as it is. Unlike a fence, an indentation cannot be ended by the text."""
    lines = [part for line in text.splitlines() for part in textwrap.wrap(line, _CODE_WIDTH) or [""]]
    return "\n".join(f"    {line}" for line in lines)


def format_run_link(text: str, experiment: str, run_id: str, page: str = "") -> str:
    """A link to a run, or to one of its pages, such as ``artifacts/log.txt``."""
    path = f"#/experiments/{experiment}/runs/{run_id}/{page}".rstrip("/")
    return f"[{escape_markup(text)}]({path}?workflowType=machine_learning)"


def compute_checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"


def split_description(tags: Mapping[str, str]) -> tuple[str, str]:
    """The description that minrl wrote last, and what a user has added. The first is "" if a user has replaced it."""
    text = tags.get(keys.TAG_NOTE, "").replace("\r\n", "\n")
    if text in ("", tags.get(keys.TAG_OF)):
        return text, ""
    own = _find_own_description(text, tags)
    if own and own in text:
        before, _, after = text.partition(own)
        return own, f"{before.strip()}\n\n{after.strip()}".strip()
    own_lines = sorted(filter(str.strip, own.splitlines()), key=len, reverse=True)
    lines = text.splitlines()
    added = [next((line.removeprefix(mine) for mine in own_lines if line.startswith(mine)), line) for line in lines]
    return ("", text) if added == lines else (own, re.sub(r"\n{3,}", "\n\n", "\n".join(added)).strip())


def _find_own_description(text: str, tags: Mapping[str, str]) -> str:
    """Earlier releases have stored only its checksum. It is then found if a user has written below it."""
    own, checksum = tags.get(keys.TAG_OWN_NOTE, ""), tags.get(keys.TAG_NOTED)
    if checksum is None:
        return tags.get(keys.TAG_OF, "")
    if own and compute_checksum(own) == checksum:
        return own
    return next((text[:end] for end in range(len(text), 0, -1) if compute_checksum(text[:end]) == checksum), "")


def has_own_description(tags: Mapping[str, str]) -> bool:
    """Whether a user has written in the run's description."""
    return bool(split_description(tags)[1])


def build_description_tags(run: Run, text: str) -> dict[str, str]:
    """The tags that make `text` the run's description, with a user's notes below it. None if a user has replaced it."""
    own, added = split_description(run.data.tags)
    if added and not own:
        return {}
    notes = f"\n\n{added}" if added else ""
    text = clean_texts({keys.TAG_NOTE: text}, max(0, MAX_TAG_LENGTH - len(notes)))[keys.TAG_NOTE].rstrip()
    if not text and added:  # the notes fill the whole tag
        return {keys.TAG_NOTE: added}
    return {keys.TAG_NOTE: text + notes, keys.TAG_OWN_NOTE: text, keys.TAG_NOTED: compute_checksum(text)}


def build_source_tags(source: TrialSource | None) -> dict[str, str]:
    """MLflow's own tags for a run's author and source."""
    if source is None:
        return {}
    tags = {keys.TAG_USER: source.user, "mlflow.source.name": source.name, "mlflow.source.type": "LOCAL"}
    return tags | ({keys.TAG_GIT_COMMIT: source.commit} if source.commit else {})


def select_user_tags(tags: Mapping[str, str]) -> dict[str, str]:
    """What a run passes on to the run that replaces it."""
    inherited = [key for key in tags if not keys.is_reserved_tag(key) or key == keys.TAG_FILE_TAGS]
    if has_own_description(tags):
        inherited += [key for key in (keys.TAG_NOTE, keys.TAG_OWN_NOTE, keys.TAG_NOTED) if key in tags]
    return {key: tags[key] for key in inherited}


def apply_file_tags(client: MlflowClient, run: Run, file_tags: Mapping[str, str]) -> None:
    """Follows changes of the sweep file's tags. An edit in MLflow stays until the file changes that tag."""
    earlier, file_tags = json.loads(run.data.tags.get(keys.TAG_FILE_TAGS, "{}")), mask_secrets(file_tags)
    if earlier == file_tags:
        return
    for key, value in earlier.items():
        if key not in file_tags and run.data.tags.get(key) == value:
            client.delete_tag(run.info.run_id, key)
    changed = {key: value for key, value in file_tags.items() if earlier.get(key) != value}
    set_changed_tags(client, run, changed | {keys.TAG_FILE_TAGS: json.dumps(dict(file_tags))})
