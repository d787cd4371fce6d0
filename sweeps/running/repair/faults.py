"""What `minrl doctor` finds, and how it applies a repair."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from minrl.core.errors import ConfigError, DamagedError
from minrl.records.abandoned import ABANDONED_DIR

MOVED = f"it is moved to {ABANDONED_DIR}/"


@dataclass(frozen=True)
class FileFault:
    """A problem with the file or folder `path`, and its repair.

    Attributes:
        what: The description of the problem.
        remedy: The description of the repair, or of what the user can do.
        repair: The function that repairs it; None if `minrl doctor --fix` cannot.
    """

    path: Path
    what: str
    remedy: str
    repair: Callable[[], object] | None


def describe_loss(file: Path) -> str:
    return "is damaged" if file.exists() else "is gone"


def collect_faults(folder: Path, faults: Iterable[FileFault]) -> Iterator[FileFault]:
    """The `faults` of a folder. After a failed read there is only that, because it shows no corruption."""
    try:
        yield from list(faults)
    except OSError as error:
        remedy = "nothing is changed: check the disk and the permissions, and try again"
        yield FileFault(Path(error.filename or folder), f"cannot be read ({error.strerror or error})", remedy, None)


def repair_fault(fault: FileFault) -> str | None:
    """Repairs the fault. Otherwise returns why it is left, for example because its trial has just started."""
    if fault.repair is None:
        return fault.remedy
    try:
        fault.repair()
    except (ConfigError, DamagedError, OSError) as error:
        return str(error)
    return None
