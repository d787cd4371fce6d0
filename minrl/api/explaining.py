"""`explain`: compares the updates of a sweep's variants at one checkpoint."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from minrl.analysis.runs.explanation import Explanation
from minrl.api.arguments import PathLike, runs_folder
from minrl.api.child import call_in_child
from minrl.core.durations import duration
from minrl.core.files import output_path
from minrl.core.installation import require_full
from minrl.core.terminal import progress_bar

_LINE_EVERY_S = 30.0


def explain(
    sweep: PathLike,
    against: str | None = None,
    *,
    model: PathLike | None = None,
    seed: int | None = None,
    responses: int | None = None,
    out: PathLike | None = None,
    allow_code: str | Sequence[str] = (),
    runs_dir: PathLike | None = None,
) -> Explanation:
    """Gives all variants the same responses and compares their updates, like `minrl explain`, whose options these are.

    Print the result for a summary; its `table` has all estimates. Raises `ConfigError` for a mistake.
    """
    require_full("minrl.explain")
    explanation: Explanation = call_in_child(
        f"{__name__}:explained",
        os.fspath(sweep),
        runs_folder(runs_dir),
        against,
        model and os.fspath(model),
        seed,
        responses,
        None if out is None else output_path(os.fspath(out)),
        [allow_code] if isinstance(allow_code, str) else list(allow_code),
    )
    return explanation


def explained(sweep: str, runs_dir: Path, *options: Any) -> Explanation:
    """`explain` in this process, with its progress. options: the other fields of `Request`."""
    from minrl.sweeps.studies.explain import run  # only here, because it brings PyTorch

    begun = printed = time.monotonic()
    with progress_bar("comparing updates") as report:

        def on_batch(done: int, total: int) -> None:
            nonlocal printed
            report(done, total)
            if not sys.stderr.isatty() and time.monotonic() - printed > _LINE_EVERY_S:  # a log has no bar
                printed = time.monotonic()
                left = f", about {duration((printed - begun) / done * (total - done))} left" if 0 < done < total else ""
                print(f"{done} of {total} batches{left}", file=sys.stderr)

        return run.explain(run.Request(sweep, runs_dir, *options), on_batch)
