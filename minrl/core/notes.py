"""Prints notes that would otherwise repeat for each trial, step or file."""

import sys

_printed: set[str] = set()


def print_note_once(line: str) -> None:
    """Prints the line once per process, on stderr, because a program may read stdout."""
    if line not in _printed:
        _printed.add(line)
        print(f"note: {line}", file=sys.stderr)
