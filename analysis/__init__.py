"""Analyses runs: reads what trials logged, draws figures, compares variants, and tests claims.

Importing this package loads neither torch nor ray, vllm or transformers. A laptop without them can draw every figure
from a store or a copy of it. docs/python.md lists what notebooks and scripts may import from here:

    from analysis import open_study
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from analysis.compare.comparisons import PairedDifference
    from analysis.study import Study, open_study

__all__ = ["PairedDifference", "Study", "open_study"]


def __getattr__(name: str) -> Any:
    """Imports the public names on first use, because the command line also imports this package and needs no pandas."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    import analysis.study  # only here, for this reason

    return getattr(analysis.study, name)
