"""Whichever file of a sweep is lost, `minrl doctor --fix` and the same command lose no other, and repeat no training.

Each sweep has one finished trial, and one that is interrupted after a checkpoint. Every kind of file gets a harm that a
seed chooses, and the tests before a release apply each harm.
"""

import builtins
import errno
import hashlib
import io
import os
import random
import re
import shutil
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import read_final_metrics
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.storage.trial import TrialStorage
from minrl.trainer.trial import run as trial_run
from tests.in_process import run_minrl
from tests.sweeps.conftest import SECOND_LONG, command_environment
from tests.sweeps.without_ray import train_here

SEED = 0
HARMS = ("deleted", "emptied", "edited", "unreadable")
# It saves a checkpoint in each step, and waits after step 2 if PAUSE is its level.
SCRIPT = """echo "$2" >> "$STARTS"
for step in 1 2 3; do
  [ -e "$1/step_$step.ckpt" ] && continue
  echo "weights $2 $step" > "$1/step_$step.ckpt"
  echo "{\\"step\\": $step, \\"accuracy\\": 0.$2$step}" >> "$1/log.jsonl"
  [ $step = 2 ] && [ "$PAUSE" = "$2" ] && exec sleep 30
done
exit 0
"""
EVALUATION_SCRIPT = """echo "{\\"step\\": 3, \\"accuracy\\": 0.$2}" > "$1/scores.jsonl"\n"""
TRAIN = "bash train.sh {dir} {level} {seed}"
SWEEPS = {
    "built-in": {
        "overrides": [*SECOND_LONG, "trainer.steps=2", "trainer.checkpoint_every=1", "evaluation.final_k=2"],
        "variants": {"first": ["algorithm=grpo"], "second": ["algorithm=raft"]},
    },
    "custom": {
        "command": TRAIN,
        "resume": TRAIN,
        "evaluate": "bash evaluate.sh {results} {level}",
        "metrics": "jsonl",
        "variants": {"first": {"level": 3}, "second": {"level": 6}},
    },
}
WORK = re.compile(r"/(checkpoints|policy|policies|final|averaged|samples|results)/|evaluation\.json$|\.ckpt$")


@dataclass
class Sweep:
    """trained: the variant of each step or start of a trainer."""

    folder: Path
    trained: Callable[[], list[str]]

    def minrl(self, *arguments: str, **variables: str) -> tuple[int, str]:
        variables |= {"STARTS": str(self.folder.parent / "starts"), "XDG_CACHE_HOME": str(self.folder.parent / "cache")}
        done = run_minrl(arguments, self.folder, command_environment(self.folder) | variables)
        return done.returncode, done.stdout + done.stderr

    def submit(self, **variables: str) -> tuple[int, str]:
        return self.minrl("sweep", "week.yaml", "--offline", "--allow-command", **variables)

    @property
    def path(self) -> Path:
        return self.folder / "runs" / "week"

    def list_files(self) -> list[Path]:
        return sorted(file for file in self.path.rglob("*") if file.is_file())

    def read_results(self) -> dict[str, object]:
        """Of the finished trials, without their timings."""
        rows = [row for row in read_ledger(self.path) if row.state is TrialState.done]
        return {row.path.name: (row.step, row.score) for row in rows}


def hash_file(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


@pytest.fixture(params=SWEEPS)
def sweep(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Sweep:
    """The variant `first` is done, and `second` is interrupted."""
    folder, starts = tmp_path / "project", tmp_path / "starts"
    folder.mkdir()
    starts.touch()
    (folder / "train.sh").write_text(SCRIPT)
    (folder / "evaluate.sh").write_text(EVALUATION_SCRIPT)
    (folder / "week.yaml").write_text(yaml.safe_dump({"name": "week", "seeds": [0], **SWEEPS[request.param]}))
    if request.param == "built-in":
        shutil.copytree(request.getfixturevalue("bases"), folder / "runs" / ".bases")
    train_here(monkeypatch)
    monkeypatch.setattr("minrl.sweeps.trainers.custom.run.POLL_S", 0.01)
    monkeypatch.setattr("minrl.sweeps.trainers.custom.run.READ_EVERY_S", 0.01)
    monkeypatch.setattr("minrl.sweeps.running.job.redirect_output_to_log", _touch)
    monkeypatch.setattr("minrl.sweeps.running.ending.describe_sweep", lambda *_: None)
    steps, take_step = [], trial_run._take_step

    def count_step(trial, step):
        steps.append(trial.setup.identity.variant)
        return take_step(trial, step)

    monkeypatch.setattr(trial_run, "_take_step", count_step)
    variants = {"3": "first", "6": "second"}
    sweep = Sweep(folder, lambda: [*steps, *map(variants.get, starts.read_text().split())])

    def has_checkpoint(storage: TrialStorage) -> bool:
        status = TrialRecord(storage.path).status()
        return storage.path.name.startswith("second") and status is not None and status.step >= 1

    with monkeypatch.context() as stopping:
        stopping.setattr(TrialStorage, "should_stop", has_checkpoint)
        code, printed = sweep.submit(PAUSE="6")
    assert [row.state for row in read_ledger(sweep.path)] == [TrialState.done, TrialState.interrupted], (code, printed)
    return sweep


def _touch(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()


@contextmanager
def failing_reads(file: Path) -> Iterator[None]:
    """Lets this process get an I/O error whenever it opens the file for reading."""
    real_open = io.open

    def open_or_fail(path, mode="r", *arguments, **options):
        if not isinstance(path, int) and mode in ("r", "rb", "rt") and os.path.abspath(os.fsdecode(path)) == str(file):
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(path))
        return real_open(path, mode, *arguments, **options)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(io, "open", open_or_fail)
        patch.setattr(builtins, "open", open_or_fail)
        yield


def apply_harm(sweep: Sweep, file: Path, harm: str, rng: random.Random) -> None:
    content = file.read_bytes()
    if harm == "unreadable":
        with failing_reads(file):
            for code, printed in (sweep.minrl("doctor", "--fix"), sweep.submit()):
                assert code in (0, 1, 2), printed
        return
    file.unlink()  # it may be a hard link
    if harm == "emptied":
        file.touch()
    elif harm == "edited":
        digits = [match.start() for match in re.finditer(rb"[1-8]", content)] or [0]
        place = rng.choice(digits)
        file.write_bytes(content[:place] + b"9" + content[place + 1 :])


def check_losses(sweep: Sweep, cases: list[tuple[Path, str]], rng: random.Random) -> None:
    template = shutil.copytree(sweep.path, sweep.folder.parent / "template")
    [first] = sweep.read_results()
    final_metrics = read_final_metrics(TrialRecord(sweep.path / first))
    assert final_metrics
    assert sweep.submit()[0] == 0
    expected = sweep.read_results()
    assert len(expected) == 2
    for file, harm in cases:
        shutil.rmtree(sweep.path)
        shutil.copytree(template, sweep.path)
        has_doctor = rng.random() < 0.7
        case = f"{file.relative_to(sweep.path)} {harm}, {'with' if has_doctor else 'without'} doctor"
        work = [other for other in sweep.list_files() if WORK.search(str(other)) and other != file]
        work += [file] if harm == "unreadable" and WORK.search(str(file)) else []
        # The interrupted trial may rotate its checkpoints, but only by continuing from them.
        rotated = {other for other in work if re.search(r"/second-[^/]+/checkpoints/", str(other))}
        hashes = {other: hash_file(other) for other in work}
        trained_before = Counter(sweep.trained())

        apply_harm(sweep, file, harm, rng)
        if has_doctor:
            code, printed = sweep.minrl("doctor", "--fix")
            assert code == 0 or file.parent.name == "submissions", f"{case}: {printed}"
            present = set(map(hash_file, sweep.list_files()))
            lost = [other for other in work if hashes[other] not in present]
            assert set(lost) <= (rotated if harm == "unreadable" else set()), case
        code, printed = sweep.submit()
        assert code == 0, f"{case}: {printed}"

        trained = Counter(sweep.trained()) - trained_before
        assert not trained["first"], f"{case}: {printed}"
        present = set(map(hash_file, sweep.list_files()))
        lost = {other for other in work if hashes[other] not in present}
        assert lost <= (rotated if trained["second"] == 1 else set()), case
        assert sweep.read_results() == expected, f"{case}: {printed}"
        assert sweep.minrl("doctor", "--fix")[0] == 0, case
        assert read_final_metrics(TrialRecord(sweep.path / first)) == final_metrics, case
        assert sweep.minrl("doctor") == (0, "nothing is wrong\n"), case


def choose_one_file_of_each_kind(sweep: Sweep, rng: random.Random) -> list[Path]:
    """A kind is a name in the sweep's folder, or in that of one trial."""
    kinds: dict[tuple[str, ...], list[Path]] = {}
    for file in sweep.list_files():
        kinds.setdefault(file.relative_to(sweep.path).parts[:2], []).append(file)
    return [rng.choice(files) for files in kinds.values()]


@pytest.mark.long
def test_each_kind_of_file(sweep: Sweep) -> None:
    rng = random.Random(SEED)
    check_losses(sweep, [(file, rng.choice(HARMS)) for file in choose_one_file_of_each_kind(sweep, rng)], rng)


@pytest.mark.release
@pytest.mark.long
@pytest.mark.parametrize("harm", HARMS)
def test_each_kind_of_file_with_each_harm(sweep: Sweep, harm: str) -> None:
    rng = random.Random(f"{SEED} {harm}")
    check_losses(sweep, [(file, harm) for file in choose_one_file_of_each_kind(sweep, rng)], rng)
