"""Reads the metrics that a custom trainer has logged so far, by step and with minrl's names."""

import math
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import reduce
from pathlib import Path

from minrl.analysis.imports import DIVERGENCE_METRIC, LoggedRun
from minrl.analysis.imports.detection.detect import read_trainer_logs
from minrl.analysis.imports.formats import console
from minrl.analysis.imports.formats.sheet import read_file_head
from minrl.analysis.imports.metric_names import add_per_token_entropy, map_to_minrl_metric_names
from minrl.core.errors import ConfigError

IMPORT_FORMAT_NAMES = {"trl": "trainer_state", "verl": "jsonl"}  # other kinds have the same names in `minrl import`

MetricsByStep = dict[int, dict[str, float]]


class TrainerLogReader:
    """Reads the metrics that a command has logged to `folder`, or printed to `stdout_file`.

    Args:
        log_source: The value of `ProgramConfig.metrics`.
        resumes: Whether each attempt may have separate logs.
        arguments: The words of the command.
    """

    def __init__(
        self,
        log_source: str | None,
        folder: Path,
        stdout_file: Path,
        resumes: bool = False,
        arguments: Sequence[str] = (),
    ) -> None:
        kind, _, path = (log_source or "").partition(":")
        self._log_format = IMPORT_FORMAT_NAMES.get(kind, kind) or None
        self._source = folder / path.removeprefix("{dir}/")
        self._stdout_file = stdout_file if kind in ("verl", "") else None
        self._names: dict[str, str] = {}
        self._resumes, self._arguments = resumes, arguments
        self.not_finite: str | None = None  # which metric has turned NaN for good, and when
        self.steps = 0  # planned steps, if the logs contain them

    def read(self) -> MetricsByStep:
        """Returns all metrics logged so far. Raises `ConfigError` if there are no readable logs."""
        runs = [add_per_token_entropy(run, self._arguments) for run in self._read_attempts()]
        self.steps = int(runs[-1].settings.get("max_steps", 0))
        self._names = {**map_to_minrl_metric_names(runs), **self._names}  # a metric keeps its first name
        self.not_finite = _describe_non_finite_metric(runs[-1])
        return reduce(merge_resumed_metrics, map(self._group_by_step, runs))

    def add_original_names(self, metrics: Mapping[str, float]) -> dict[str, float]:
        """The metrics under minrl's names, and also under those of the trainer."""
        return {
            **{original: metrics[renamed] for original, renamed in self._names.items() if renamed in metrics},
            **metrics,
        }

    def _group_by_step(self, run: LoggedRun) -> MetricsByStep:
        by_step: MetricsByStep = defaultdict(dict)
        for key, (steps, values) in run.metrics.items():
            for step, value in zip(steps.tolist(), values.tolist(), strict=True):
                if math.isfinite(value):
                    by_step[step][self._names.get(key, key)] = value
        return dict(by_step)

    def _read_attempts(self) -> list[LoggedRun]:
        """The logs of each attempt, oldest first."""
        try:
            runs = read_trainer_logs(self._source, self._log_format)
        except ConfigError:
            if self._stdout_file is None:
                raise
            return [_read_console_log(self._stdout_file)]
        if len(runs) > 1 and not self._resumes:
            names = ", ".join(run.name for run in runs[:5])
            raise ConfigError(
                f"{self._source} has the logs of {len(runs)} runs ({names}): name one, as in metrics: {{jsonl: PATH}}"
            )
        return sorted(runs, key=_get_attempt_sort_key)


def merge_resumed_metrics(earlier: MetricsByStep, later: MetricsByStep) -> MetricsByStep:
    """The steps of an attempt, followed by those of the next one, which replace all that it has trained again.

    Step 0 does not show where an attempt began, because trainers log settings and first evaluations there.
    """
    first_step = min((step for step in later if step), default=math.inf)
    relogged = {key for metrics in later.values() for key in metrics}
    retained = {
        step: metrics if step <= first_step else {key: value for key, value in metrics.items() if key not in relogged}
        for step, metrics in earlier.items()
    }
    retained = {step: metrics for step, metrics in retained.items() if metrics}
    return retained | {step: retained.get(step, {}) | metrics for step, metrics in later.items()}


def _get_attempt_sort_key(run: LoggedRun) -> tuple[float, int]:
    source = Path(run.source)
    return source.stat().st_mtime if source.exists() else 0.0, run.first_step


def _describe_non_finite_metric(run: LoggedRun) -> str | None:
    """Names the first vital metric that ends with NaN or infinity, if there is one.

    A gradient at the last step does not count. With mixed precision, a single step can overflow without any harm.
    """
    bad_steps = {key: int(steps[-1]) for key, (steps, values) in run.metrics.items() if not math.isfinite(values[-1])}
    bad_steps = {
        key: step
        for key, step in bad_steps.items()
        if DIVERGENCE_METRIC.fullmatch(key) and ("grad" not in key or step < run.last_step)
    }
    key = min(bad_steps, key=bad_steps.__getitem__, default=None)
    return None if key is None else f"{key} is not finite from step {bad_steps[key]} on"


def _read_console_log(file: Path) -> LoggedRun:
    """The steps that a trainer has printed. Raises `ConfigError` if there are none."""
    if console.FORMAT.recognises(file, read_file_head(file)):
        with suppress(ConfigError):  # its lines have no steps
            return read_trainer_logs(file, "console")[0]
    raise ConfigError(f"{file} has no line of verl's console logger, such as `step:1 - critic/rewards/mean:0.5`")
