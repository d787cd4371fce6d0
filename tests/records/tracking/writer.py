"""A trial of almost no work, in a process of its own: steps of a second, with what it writes kept elsewhere as it goes.

python -m tests.records.tracking.writer RECORD SECONDS [TRACKING_URI PARENT STORAGE]

Says that it is ready, waits for a line, and says at the end how long its mean step took.
"""

import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import fmean

from minrl.records.directory import LifecycleState, MetricLine, TrialRecord
from minrl.records.tracking.background import BackgroundMirror
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.storage.objects.bucket import BackgroundUploader, Bucket, SyncedFolder


def steps(record: TrialRecord, seconds: float, keep: Callable[[MetricLine], None]) -> list[float]:
    """Of each, how long."""
    took, deadline, step = [], time.monotonic() + seconds, 0
    while time.monotonic() < deadline:
        step, begun = step + 1, time.monotonic()
        time.sleep(1)
        keep(record.append_metrics(step, {f"section/name_{key}": step + key / 7 for key in range(40)}))
        took.append(time.monotonic() - begun)
    return took


def main(path: str, seconds: str, *kept: str) -> None:
    record = TrialRecord(Path(path))
    if not kept:
        print("ready", flush=True)
        sys.stdin.readline()
        print(fmean(steps(record, float(seconds), lambda line: None)))
        return
    uri, parent, storage = kept
    mirror = BackgroundMirror(MlflowTarget(uri, parent), record)
    keeper = BackgroundUploader(SyncedFolder(Bucket(storage), f"demo/{record.path.name}", record.path), every_s=30)

    def keep(line: MetricLine) -> None:
        keeper.request_push()

    print("ready", flush=True)
    sys.stdin.readline()
    took = steps(record, float(seconds), keep)
    mirror.finish(LifecycleState.done)
    keeper.finish()
    print(fmean(took))


if __name__ == "__main__":
    main(*sys.argv[1:])
