"""`explain`: compares the updates of a sweep's variants at one checkpoint."""

import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from minrl.analysis.runs.explanation import Explanation
from minrl.api.arguments import PathLike, as_string_list, optional_output_path, resolve_runs_dir
from minrl.api.child import call_in_child
from minrl.core.durations import format_duration
from minrl.core.installation import require_full_install
from minrl.core.terminal import progress_bar

_PROGRESS_INTERVAL_S = 30.0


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
    """Compares the updates that a sweep's variants make on the same responses, like ``minrl explain``.

    Args:
        sweep: A sweep file, or the name of a sweep.
        against: The baseline. Defaults to grpo, or else the first variant of the sweep file.
        model: A trial, a model's folder, or a name on the Hugging Face Hub. Defaults to the baseline's trial with the
            most steps.
        seed: Selects the baseline's trial with this seed.
        responses: The number of responses to sample. Defaults to those of 8 to 16 steps.
        out: The output folder. Defaults to one in the sweep's folder.
        allow_code: Python modules or files with custom code that may run.
        runs_dir: The runs folder. Defaults to ``$MINRL_RUNS_DIR``, or else ``runs``.

    Returns:
        The estimates. Print them for a summary.

    Raises:
        ConfigError: If an argument is invalid, or there is no checkpoint.
        MachineError: If the new process dies, for example because memory runs out.

    Example:
        >>> trial = minrl.train("algorithm=grpo", "trainer.steps=2", offline=True)
        >>> explanation = minrl.explain("demo", model=trial)
        >>> list(explanation.variants)
        ['reinforce', 'without_all_wrong']
    """
    require_full_install("minrl.explain")
    explanation: Explanation = call_in_child(
        f"{__name__}:{explain_with_progress.__name__}",
        os.fspath(sweep),
        resolve_runs_dir(runs_dir),
        against,
        model and os.fspath(model),
        seed,
        responses,
        optional_output_path(out),
        as_string_list(allow_code),
    )
    return explanation


def explain_with_progress(sweep: str, runs_dir: Path, *options: Any) -> Explanation:
    """`explain` in this process, with its progress. options: the other fields of `Request`."""
    from minrl.extras.explain import run  # only here, because it brings PyTorch

    start_time = printed = time.monotonic()
    with progress_bar("comparing updates") as report:

        def on_batch(done: int, total: int) -> None:
            nonlocal printed
            report(done, total)
            if not sys.stderr.isatty() and time.monotonic() - printed > _PROGRESS_INTERVAL_S:  # a log has no bar
                printed = time.monotonic()
                eta = (
                    f", about {format_duration((printed - start_time) / done * (total - done))} left"
                    if 0 < done < total
                    else ""
                )
                print(f"{done} of {total} batches{eta}", file=sys.stderr)

        return run.explain_sweep(run.ExplainRequest(sweep, runs_dir, *options), on_batch)
