"""Sends base models to object storage, and fetches them."""

from pathlib import Path

from minrl.core.files import atomic_folder
from minrl.sweeps.storage.objects.bucket import Bucket, SyncedFolder
from minrl.sweeps.storage.trial import BASES_DIR

READY_SUFFIX = ".ready"  # appended to a base model's name when all of its files are in storage


def has_base_model(bucket: Bucket, name: str) -> bool:
    """Whether all files of a base model are in storage."""
    return bucket.exists(f"{BASES_DIR}/{name}{READY_SUFFIX}")


def download_base_model(bucket: Bucket, name: str, bases_dir: Path) -> bool:
    """Downloads a base model unless `bases_dir` has it. Returns False if the storage does not have it either."""
    folder = bases_dir / name
    if folder.is_dir():
        return True
    if not has_base_model(bucket, name):
        return False
    try:
        with atomic_folder(folder) as staging_dir:
            SyncedFolder(bucket, f"{BASES_DIR}/{name}", staging_dir).pull()
    except OSError:
        if not folder.is_dir():  # another trial on this node was faster
            raise
    return True


def upload_base_model(bucket: Bucket, name: str, bases_dir: Path) -> None:
    """Sends a base model to storage if it is not there yet."""
    if not has_base_model(bucket, name):
        SyncedFolder(bucket, f"{BASES_DIR}/{name}", bases_dir / name).push()
        bucket.write(f"{BASES_DIR}/{name}{READY_SUFFIX}", b"")
