"""A hash that tells secrets apart, and that nobody can check a guess against without the user's key."""

import hmac
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path

from minrl.core.files import cache_folder

KEY_VARIABLE = "MINRL_MASK_KEY"
KEY_FILE = "mask_key"
HASH_DIGITS = 8

_sweep_key: str | None = None


def hash_privately(text: str, digits: int = HASH_DIGITS) -> str:
    return hmac.digest(os.fsencode(read_mask_key()), text.encode(errors="surrogatepass"), "sha256").hex()[:digits]


def read_mask_key() -> str:
    """That of `KEY_VARIABLE`, or else a random one that stays in the user's cache folder."""
    return _sweep_key or os.environ.get(KEY_VARIABLE) or _read_or_create_key(cache_folder())


@contextmanager
def use_mask_key(key: str | None) -> Iterator[None]:
    """Gives a trial's process the key of its sweep, because its machine may have another."""
    global _sweep_key
    earlier, _sweep_key = _sweep_key, key
    try:
        yield
    finally:
        _sweep_key = earlier


@cache
def _read_or_create_key(folder: Path | None) -> str:
    """Without a folder to write to, the key lasts as long as the process."""
    key = secrets.token_hex(32)
    if folder is None:
        return key
    file, draft = folder / KEY_FILE, folder / f".{KEY_FILE}.{secrets.token_hex(8)}"
    if not os.path.exists(file):
        with suppress(OSError):
            folder.mkdir(parents=True, exist_ok=True)
            draft.touch(0o600)
            try:
                draft.write_text(key)
                os.link(draft, file)  # fails if another process was first, whose key then counts
            finally:
                draft.unlink()
    with suppress(OSError):
        return os.fsdecode(file.read_bytes()).strip() or key
    return key
