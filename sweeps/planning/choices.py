"""What a user decides about a sweep's trials, besides writing its file."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from minrl.config import TrialConfig
from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.file.changes import ALL_TRIALS, TrialSelection


@dataclass(frozen=True)
class ClaimConfirmation:
    """The claims that a sweep with new seeds is meant to confirm.

    Attributes:
        sweep: The original sweep.
        claims: The declared claims, as the plan stores them.
        test: The arguments of the minrl command that tests them.
    """

    sweep: str
    claims: Mapping[str, str]
    test: str


@dataclass(frozen=True, kw_only=True)
class PlanChoices:
    """The options that decide which trials a submission has.

    Attributes:
        added_seeds: Those besides the seeds of the file.
        selection: The trials that run now.
        retrain: The trials to train again.
        accept_edits: The files whose edits change no result, as the user says.
        keep_code: See `find_kept_code`.
        allow_code: The files that may run although another account has submitted them.
        added_evaluations: The settings of evaluations that the sweep gets, besides those of its file.
        only_evaluates: Whether this command leaves the trials alone that still have to train.
        reuse: Archives whose finished trials are not trained again.
        looks: The numbers of seeds at which an interim analysis decides whether the sweep continues.
        confirms: Set if the sweep is a confirmation (`extras.claims.confirming`).
        resumes: Set if the user has named the sweep instead of its file. The trials are then those of this record.
        trusts_resumed: Whether this user has submitted that record, so that its code needs no permission.
        single: Set by `minrl train`, which has no file: the settings of its one trial (`running.single_trial`).
    """

    added_seeds: tuple[int, ...] = ()
    selection: TrialSelection = ALL_TRIALS
    retrain: TrialSelection | None = None
    accept_edits: tuple[str, ...] = ()
    keep_code: bool | None = None
    allow_code: tuple[str, ...] = ()
    added_evaluations: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    only_evaluates: bool = False
    reuse: tuple[str, ...] = ()
    looks: tuple[int, ...] = ()
    confirms: ClaimConfirmation | None = None
    resumes: SubmissionRecord | None = None
    trusts_resumed: bool = False
    single: TrialConfig | None = None
