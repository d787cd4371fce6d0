"""Runs a sweep or a tuning in this process, for commands and for the process that `minrl.sweep` starts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from minrl.api.consent import collect_allowed_modules
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.core.former import print_note_once
from minrl.core.seeds import parse_seeds
from minrl.core.terminal import open_console
from minrl.sweeps.file.changes import NO_CHANGES, SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import Scalar, SweepSpec, find_sweep_file, list_built_in_modules, load_spec
from minrl.sweeps.file.writing import write_changed_sweep_file
from minrl.sweeps.other_trainers.consent import require_command_consent
from minrl.sweeps.running.preparation import Submission, check_machine
from minrl.sweeps.storage.objects import ObjectStorage
from minrl.sweeps.studies.rehearsal.results import Rehearsal


@dataclass(frozen=True, kw_only=True)
class SweepRequest:
    """The options of `minrl sweep`, by their names. `minrl tune` and `minrl work` have some of them."""

    file: str
    runs_dir: Path
    tracking_uri: str | None = None
    offline: bool = False
    machine: str | None = None
    add_seeds: str | None = None
    confirm: str | None = None
    until_decided: str | None = None
    max_seeds: int | None = None
    claims: str | None = None
    concurrency: int | None = None
    address: str | None = None
    storage: str | None = None
    rerun_changed: bool = False
    notify: str | None = None
    allow_code: Sequence[str] = ()
    allow_command: bool = False
    reuse: Sequence[str] = ()
    changes: SweepChanges = NO_CHANGES

    def build_submission(self) -> Submission:
        """Reads the sweep file. Raises `ConfigError` for a mistake in it or in the options."""
        runs_dir = self.runs_dir.resolve()
        spec = self._load_sweep_spec(runs_dir)
        if self.changes != NO_CHANGES:
            spec, notes = apply_sweep_changes(spec, self.changes)
            for note in notes:
                print_note_once(note)
        allowed = [*self.allow_code, *spec.allowed_code]
        submission = Submission(
            spec=replace(
                spec, allowed_code=tuple(collect_allowed_modules(allowed, spec.code_names, runs_dir, spec.folder))
            ),
            runs_dir=runs_dir,
            uri=None if self.offline else self.tracking_uri or default_tracking_uri(runs_dir),
            added_seeds=parse_seeds(self.add_seeds) if self.add_seeds else (),
            address=self.address,
            concurrency=self.concurrency,
            rerun_changed=self.rerun_changed,
            notify=self.notify or spec.notify,
            storage=ObjectStorage(self.storage) if self.storage else None,
            reuse=tuple(self.reuse),
        )
        if self.confirm is None:
            return submission
        from minrl.sweeps.studies.claims.confirming import plan_confirmation_sweep  # only here, because it needs pandas

        if self.until_decided is not None:
            raise ConfigError("--confirm tests new seeds once: leave out --until-decided")
        return plan_confirmation_sweep(submission, self.confirm, self.claims)

    def check_consent(self, spec: SweepSpec) -> None:
        """Raises `ConfigError` unless the command of a custom trainer may run."""
        if spec.program is not None:
            require_command_consent(spec, self.runs_dir.resolve(), self.allow_command)

    def _load_sweep_spec(self, runs_dir: Path) -> SweepSpec:
        if self.confirm is not None and (self.file.endswith(".zip") or ".zip:" in self.file):
            from minrl.sweeps.studies.claims.confirming import read_spec_from_archive  # as above

            return read_spec_from_archive(self.file, runs_dir)
        spec = load_spec(find_sweep_file(self.file))
        if spec.is_built_in and Path(f"{self.file}.yaml").is_file():
            print_note_once(f"{self.file} is the built-in sweep: for your file, write {self.file}.yaml")
        return spec


def run_sweep(request: SweepRequest) -> tuple[str, int]:
    """Trains the unfinished trials. Returns the sweep's name and the exit code."""
    from minrl.sweeps.ray_tune.submission import submit_sweep  # only here, because a dry run does not need it

    if request.machine is not None:
        raise ConfigError("--machine needs --dry-run: it plans a sweep for another machine")
    submission = request.build_submission()
    if request.changes != NO_CHANGES and submission.spec.program is None and request.confirm is None:
        submission = _write_changed_sweep_file(request, submission)
    request.check_consent(submission.spec)
    if request.until_decided is not None:
        from minrl.sweeps.studies.claims.deciding import submit_until_decided  # only here, because it needs pandas

        claim_ids = parse_seeds(request.until_decided)
        exit_code = submit_until_decided(submission, claim_ids, request.max_seeds, request.claims, open_console())
        return submission.spec.name, exit_code
    if request.max_seeds is not None or (request.claims is not None and request.confirm is None):
        option = "--claims" if request.max_seeds is None else "--max-seeds"
        raise ConfigError(f"{option} needs --until-decided: name the claims that are to be decided")
    return submission.spec.name, submit_sweep(submission, open_console())


def _write_changed_sweep_file(request: SweepRequest, submission: Submission) -> Submission:
    """Writes the changed sweep to a file, because the commands that minrl suggests later must name this very sweep."""
    missing: list[str] = []
    trials = submission.plan_trials(missing)
    check_machine(submission, trials, missing=missing)  # a mistake must leave no file
    file = write_changed_sweep_file(load_spec(find_sweep_file(request.file)), submission.spec)
    print_note_once(f"the sweep with these changes is in {file}")
    return replace(
        submission, spec=replace(submission.spec, source=str(file), allowed_code=_list_allowed_modules(submission.spec))
    )


def _list_allowed_modules(spec: SweepSpec) -> tuple[str, ...]:
    """The allowed modules, and the built-in ones that this process has already imported from their own folder."""
    return (*spec.allowed_code, *(module.stem for module in list_built_in_modules(spec)))


def run_rehearsal(request: SweepRequest) -> Rehearsal:
    """Rehearses the sweep on this machine, and prints what it finds."""
    from minrl.sweeps.studies.rehearsal.run import rehearse_sweep  # only here, because other commands do not need it

    for option in ("machine", "address"):
        if getattr(request, option) is not None:
            raise ConfigError(f"--rehearse runs on this machine: leave out --{option}")
    return rehearse_sweep(request.build_submission(), open_console())


def build_tuning_submission(
    request: SweepRequest, over: Mapping[str, Sequence[Scalar]] | None, seeds: str
) -> Submission:
    """The sweep with which a tuning starts or resumes. over: by default three learning rates."""
    from minrl.sweeps.studies.tuning.search import DEFAULT_LR_GRID, build_initial_grid, build_tuning_sweep  # as above

    submission = request.build_submission()
    grid = build_initial_grid(submission, over or DEFAULT_LR_GRID)
    return replace(submission, spec=build_tuning_sweep(submission.spec, grid, parse_seeds(seeds)))


def run_tuning(request: SweepRequest, over: Mapping[str, Sequence[Scalar]] | None, seeds: str) -> tuple[str, Path, int]:
    """Searches the best settings. Returns the name of the search's sweep, the tuned sweep file, and the exit code."""
    from minrl.sweeps.studies.tuning.file import choose_tuned_file_path  # as above
    from minrl.sweeps.studies.tuning.search import DEFAULT_LR_GRID, build_initial_grid, build_tuning_sweep, tune_sweep

    submission, tuning_seeds = request.build_submission(), parse_seeds(seeds)
    grid = build_initial_grid(submission, over or DEFAULT_LR_GRID)
    search = build_tuning_sweep(submission.spec, grid, tuning_seeds)
    file = choose_tuned_file_path(submission.spec)
    request.check_consent(search)
    return search.name, file, tune_sweep(submission, grid, tuning_seeds, file, open_console())
