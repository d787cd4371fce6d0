"""`minrl reevaluate`: submits a sweep again with a further named evaluation, and trains nothing."""

import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.api.sweeping import SweepRequest
from minrl.config.compose import flatten_override, override_key
from minrl.core.commands import format_cli_command
from minrl.core.errors import ConfigError
from minrl.core.terminal import open_console
from minrl.records.plan import EMPTY_PLAN, read_plan
from minrl.sweeps.file.benchmarks import expand_benchmarks
from minrl.sweeps.file.spec import list_built_in_sweeps, parse_evaluation_name
from minrl.sweeps.grid.overrides import format_override
from minrl.sweeps.planning.evaluation_edits import name_evaluation
from minrl.sweeps.planning.ledger import read_ledger, require_sweep
from minrl.sweeps.ray_tune.runner import RayTuneRunner
from minrl.sweeps.run import submit
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.trainer.evaluation.named import HELDOUT_SETS, is_greedy, list_size_settings, names_heldout_sets

DEFAULT_K = 64


def build_named_evaluation(
    overrides: Sequence[str], k: int | None, problems: int | None, greedy: bool, name: str | None
) -> tuple[str, tuple[str, ...]]:
    """The name and the settings for the command's arguments. Raises `ConfigError` if they contradict each other."""
    overrides = expand_benchmarks(overrides)
    if greedy and (k is not None or any(override_key(item) == "evaluation.temperature" for item in overrides)):
        raise ConfigError("--greedy gives one response at temperature 0: leave out --k and evaluation.temperature")
    if is_greedy(overrides):
        raise ConfigError("evaluation.temperature=0 gives the same response each time: write --greedy")
    words = [word for item in filter(names_heldout_sets, overrides) for word in _list_set_names(item)]
    if greedy:
        words.append("greedy")
        size = ("evaluation.temperature=0", *([f"evaluation.final_problems={problems}"] if problems else []))
    else:
        words += [f"k-{k or DEFAULT_K}"] if k or not overrides else []
        size = list_size_settings(k or DEFAULT_K, problems)
    words += [f"problems-{problems}"] if problems else []
    described = [item for item in overrides if not item.startswith("task.data.")]  # these only say where a set is from
    return parse_evaluation_name(name or name_evaluation(words, described)), (*size, *overrides)


def _list_set_names(override: str) -> list[str]:
    return [
        Path(str(value)).stem if key == HELDOUT_SETS else key.removeprefix(f"{HELDOUT_SETS}.")
        for key, value in flatten_override(override).items()
    ]


def add_evaluation(request: SweepRequest, name: str, settings: Sequence[str]) -> int:
    """Evaluates the finished trials of the sweep `request.file`. Returns the exit code of `minrl sweep`.

    Raises `ConfigError` if no trial has a saved model.
    """
    runs_dir, cwd = request.runs_dir.resolve(), Path.cwd()
    sweep = require_sweep(request.file, request.runs_dir)
    trained = [row for row in read_ledger(runs_dir / sweep) if row.is_trained]
    if not trained:
        raise ConfigError(f"no trial of {sweep} is done: run `minrl sweep {sweep}` first")
    submission = _build_unchanged_submission(request, runs_dir / sweep)
    advice = "run `minrl evaluate` on a model that it saved"
    submission.spec.trainer.require_settings(sweep, "`minrl reevaluate`", advice)
    if not any(submission.options.storage.has_saved_models(row.path) for row in trained):
        raise ConfigError(f"no trial of {sweep} has a saved model: add --retrain to `minrl sweep` to train them again")
    if Path.cwd() != cwd:  # it is now that of the last submission
        settings = [_anchor(item, cwd) for item in settings]
    submission = submission.with_choices(added_evaluations={name: tuple(settings)})
    console = open_console()
    exit_code = submit(submission, RayTuneRunner(console))
    if not exit_code:
        compare, claims = (
            format_cli_command(f"{command} {sweep} {option} {name}", request.runs_dir)
            for command, option in (("compare", "--metric"), ("claims", "--evaluation"))
        )
        console.print(
            f"the planned evaluation stays the headline: test {name} with `{compare}` or `{claims}`", soft_wrap=True
        )
    return exit_code


def _build_unchanged_submission(request: SweepRequest, sweep_dir: Path) -> Submission:
    """The last submission again. Sweeps from before 0.7 have none, so their file must still give the same trials."""
    plan = read_plan(sweep_dir) or EMPTY_PLAN
    if "submission" in plan:
        return request.build_resumption(sweep_dir.parent).with_choices(only_evaluates=True)
    file = Path(plan.get("file", f"{sweep_dir.name}.yaml")).name  # a plan must not choose a file in another folder
    if Path(file).is_file() or file in list_built_in_sweeps():
        submission = replace(request, file=file).build_submission().with_choices(only_evaluates=True)
        directories = {trial.directory for trial in plan_sweep(submission).trials}
        if submission.sweep_dir == sweep_dir and directories == {entry["directory"] for entry in plan["trials"]}:
            return submission
    raise ConfigError(
        f"{sweep_dir.name} has no record of its submission, and {file} is missing here or gives other trials: "
        "run the `minrl sweep` command that started it once more, which keeps its finished trials"
    )


def _anchor(override: str, folder: Path) -> str:
    """The override with an absolute path, if it names a held-out set in `folder`."""
    key, _, path = override.partition("=")
    is_relative = names_heldout_sets(override) and os.path.exists(folder / path)
    return format_override(key, str(folder / path)) if is_relative else override
