"""Tells GNU's C library when to return freed memory to the system. With other C libraries, this does nothing."""

import contextlib
import ctypes

M_TRIM_THRESHOLD = -1  # mallopt's option for how much may be free at the end of the heap
M_MMAP_THRESHOLD = -3  # and that for the size from which a freed block goes back to the system at once
MIB = 2**20


def keep_freed_memory() -> None:
    """Keeps freed tensors for the next pass. Otherwise the system clears their pages again each time."""
    _call_libc("mallopt", M_MMAP_THRESHOLD, 32 * MIB)  # the largest that it takes
    _call_libc("mallopt", M_TRIM_THRESHOLD, 512 * MIB)


def stop_keeping_freed_memory() -> None:
    """From now on, freed tensors go back to the system at once."""
    _call_libc("mallopt", M_MMAP_THRESHOLD, MIB)
    _call_libc("mallopt", M_TRIM_THRESHOLD, MIB)
    release_memory()


def release_memory() -> None:
    """Returns free heap memory to the operating system.

    The C library keeps freed tensors of up to 32 MB, in pieces between those in use. After a trial with 135 M
    parameters, this was two gigabytes, which the next trial did not reuse.
    """
    _call_libc("malloc_trim", 0)


def _call_libc(function: str, *arguments: int) -> None:
    with contextlib.suppress(OSError, AttributeError):
        getattr(ctypes.CDLL(None), function)(*arguments)
