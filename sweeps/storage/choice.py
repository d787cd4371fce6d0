"""Chooses where a runs folder is kept."""

from minrl.sweeps.storage.interface import SHARED_DISK, Storage


def choose_storage(uri: str | None) -> Storage:
    """uri: the value of ``--storage``."""
    if not uri:
        return SHARED_DISK
    from minrl.sweeps.storage.objects.storage import ObjectStorage  # only here, because it brings fsspec

    return ObjectStorage(uri)
