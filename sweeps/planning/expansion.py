"""Step 1 of `submit`: turns its file into the trials that should exist, with their settings and copies of code."""

from collections.abc import Sequence
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path

from minrl.core.code_copy import differs_from_file
from minrl.core.errors import ConfigError
from minrl.records.copy_rules import find_secret_files
from minrl.sweeps.file.changes import select_variants
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.planning.code import UncopyableFinder, attach_code
from minrl.sweeps.planning.history import SweepHistory, read_history
from minrl.sweeps.planning.kept_code import KeptCode, find_kept_code
from minrl.sweeps.planning.recorded_settings import apply_recorded_settings
from minrl.sweeps.planning.search_values import expand_with_search
from minrl.sweeps.planning.submitted_sweep import plan_resumed_trials
from minrl.sweeps.planning.trials import PlannedTrial, list_all_seeds
from minrl.trainer.recording.code_copies import run_from_copy
from minrl.trainer.recording.input_hashes import clear_code_caches


def expand_sweep(
    spec: SweepSpec,
    choices: PlanChoices,
    history: SweepHistory,
    missing: list[str] | None = None,
    find_uncopyable: UncopyableFinder = find_secret_files,
) -> list[PlannedTrial]:
    """All trials, ordered by seed. An existing sweep keeps the defaults with which it began.

    missing: if given, missing models and datasets are added to this list instead of raising an error.
    find_uncopyable: finds the code files of which no copy is kept.
    """
    clear_code_caches()
    if choices.resumes is not None:
        folder = spec.folder.resolve()
        return plan_resumed_trials(
            choices.resumes, history.sweep_dir, folder, choices.allow_code, choices.trusts_resumed
        )
    seeds = list_all_seeds(spec, history.sweep_dir, choices.added_seeds)
    runs_dir = history.sweep_dir.parent
    if choices.confirms is not None and history.plan is None:  # it starts with the settings and code of the first sweep
        history = read_history(runs_dir / choices.confirms.sweep)
    retrain = choices.retrain
    retrained = [name for name in spec.variants if retrain and all(retrain.includes(name, seed) for seed in seeds)]

    def expand_variants(variants: Sequence[str]) -> list[PlannedTrial]:
        part = select_variants(spec, variants)  # with the variants that these continue
        trials = apply_recorded_settings(part, expand_with_search(part, seeds, missing, runs_dir), history, retrained)
        wanted = [trial for trial in trials if trial.identity.variant in variants]
        return attach_code(wanted, spec.folder / Path(spec.source).name, find_uncopyable)

    trials = []
    for variant, kept in _find_kept_code(spec, choices, history).items():
        # A variant that now names a function or a parameter that the copy lacks gets today's code.
        with nullcontext() if choices.confirms else suppress(ConfigError), run_from_copy(kept.code):
            on_copy = expand_variants([variant])
            if any(differs_from_file(content, file) for trial in on_copy for file, content in trial.code.items()):
                trials += [replace(trial, kept_from=kept.number) for trial in on_copy]
    kept_variants = {trial.identity.variant for trial in trials}
    if others := [variant for variant in spec.variants if variant not in kept_variants]:
        trials += expand_variants(others)
    seed_order = {seed: index for index, seed in enumerate(seeds)}
    variant_order = {variant: index for index, variant in enumerate(spec.variants)}
    return sorted(trials, key=lambda trial: (seed_order[trial.identity.seed], variant_order[trial.identity.variant]))


def _find_kept_code(spec: SweepSpec, choices: PlanChoices, history: SweepHistory) -> dict[str, KeptCode]:
    """A confirmation runs the code of the trials that it confirms, unless the user asks for the present files."""
    if choices.confirms is None or choices.keep_code is False:
        return find_kept_code(spec, history.sweep_dir, history.submissions, choices.keep_code, choices.allow_code)
    newest = history.submissions[:1]
    return find_kept_code(spec, history.sweep_dir, newest, True, choices.allow_code) if newest else {}
