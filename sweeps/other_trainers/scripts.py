"""Makes a command run the submitted version of its scripts.

That version is written next to the original under a hidden name, so that it finds the same modules and files.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Mapping
from pathlib import Path

from minrl.core.code_copy import differs_from_file, find_copied_source
from minrl.core.errors import ConfigError

_INTERPRETER = re.compile(r"(?:^|[\s/;&|('\"])(?:(?:ba|da|z)?sh|source|\.|python[\d.]*)(?:\s+-\w+)*\s+['\"]?$")
_READS_OWN_NAME = re.compile(rb"basename|##\*/|__file__\)[\w.()]*\.(?:stem|name)")


def place_submitted_scripts(command: str, files: Mapping[str, Path], trial: Path) -> tuple[str, list[Path]]:
    """Returns the command with the names of the submitted versions, and the files that the caller must remove.

    files: the code that the command names, by its names there.

    Raises `ConfigError` if a file has changed, and cannot be replaced.
    """
    prefix = f".minrl-{hashlib.sha256(bytes(trial)).hexdigest()[:8]}-"
    placed: list[Path] = []
    for name, file in files.items():
        content = find_copied_source(file)
        if content is None:
            continue
        mention = re.compile(rf"(?<![\w./-]){re.escape(name)}(?![\w./-])")
        texts_before = [command[: match.start()] for match in mention.finditer(command)]
        has_changed = differs_from_file(content, file)
        if not has_changed and not _could_see_later_edits(name, content, texts_before):
            continue
        if texts_before and os.access(file.parent, os.W_OK):
            stand_in = file.with_name(prefix + file.name)
            stand_in.write_bytes(content)
            stand_in.chmod(0o755)
            placed.append(stand_in)
            command = os.path.join(os.path.dirname(name), stand_in.name).join(mention.split(command))
        elif has_changed:
            for stand_in in placed:
                stand_in.unlink(missing_ok=True)
            raise ConfigError(
                f"{name} changed after the sweep was submitted, and its copy cannot take its place in {file.parent}: "
                "restore the file, or run the sweep again"
            )
    return command, placed


def _could_see_later_edits(name: str, content: bytes, texts_before: list[str]) -> bool:
    """Whether a script is read after the start of the command. A shell reads its script while it runs it.

    An unchanged script keeps its name if it reads that name, or if the command does more with it than to run it.
    """
    is_program = name.startswith("./") and content.startswith(b"#!")
    if _READS_OWN_NAME.search(content) or not all(is_program or _INTERPRETER.search(text) for text in texts_before):
        return False
    return not name.endswith(".py") or any(re.search(r"[;&\n]", text) for text in texts_before)
