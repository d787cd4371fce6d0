"""What still works on a disk without a free block or inode: renaming a file, and making one longer without data.

Stopping a sweep and freeing space rely on this. They write as usual first, and use these ways if that fails.
"""

import errno
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

SPARES_DIR = ".spares"  # has numbered folders with one file each
NUM_SPARES = 8
_SPARE_FILE = "spare"


def is_lack_of_space(error: OSError) -> bool:
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


@contextmanager
def skip_without_space() -> Iterator[None]:
    """Leaves the block if the disk or the user's quota is full."""
    try:
        yield
    except OSError as error:
        if not is_lack_of_space(error):
            raise


@contextmanager
def keep_spares(parent: Path) -> Iterator[None]:
    """Keeps a few files and folders in `parent` during the block, for `create_from_spare`."""
    folders = [parent / SPARES_DIR / str(number) for number in range(NUM_SPARES)]
    with skip_without_space():
        for folder in folders:
            folder.mkdir(parents=True, exist_ok=True)
            (folder / _SPARE_FILE).write_bytes(b"\n")  # so that it has a block
    try:
        yield
    finally:
        for folder in folders:
            with suppress(OSError):  # it was used, or `parent` is gone
                (folder / _SPARE_FILE).unlink(missing_ok=True)
                folder.rmdir()
        with suppress(OSError):
            (parent / SPARES_DIR).rmdir()


def create_from_spare(file: Path, text: str, parents: Iterable[Path]) -> None:
    """Creates a small file, and its folder, from a spare in one of `parents`. The text is left out if it does not fit.

    Without a spare, this needs free inodes.
    """
    spare = next((spare for parent in parents for spare in parent.glob(f"{SPARES_DIR}/*/{_SPARE_FILE}")), None)
    if spare is None:
        file.parent.mkdir(exist_ok=True)
        file.touch()
    elif file.parent.exists():
        spare.replace(file)
    else:
        spare.rename(spare.with_name(file.name)).parent.rename(file.parent)
    with skip_without_space(), open(file, "r+b", buffering=0) as stream:
        stream.truncate(os.write(stream.fileno(), text.encode()))
