"""Restores the content of a sweep file from a plan: to continue an archive, to confirm its claims, and to show it."""

from typing import Any, Final

from minrl.records.evaluation import NamedEvaluation
from minrl.records.plan import Plan, read_cell_settings
from minrl.sweeps.file.search_keys import format_axes_and_search
from minrl.sweeps.planning.plan_settings import read_planned_trainer

_COPIED_KEYS: Final = ("display_names", "tuned", "seeds")  # the plan has them as the file does


def restore_sweep_content(plan: Plan) -> dict[str, Any]:
    """The keys that decide the trials and their results. Those that only say when and where they run are left out."""
    trainer = read_planned_trainer(plan)
    evaluations = {name: NamedEvaluation.from_dict(entry) for name, entry in plan.get("evaluations", {}).items()}
    content = {
        "name": plan.get("name"),
        **(trainer.to_file() or {"scale": plan.get("scale")}),
        "overrides": plan.get("overrides"),
        "variants": {
            label: [setting.removeprefix(trainer.setting_prefix) for setting in settings]
            for label, settings in plan.get("variants", {}).items()
        },
        **{key: plan.get(key) for key in _COPIED_KEYS},
        "evaluations": {name: list(evaluation.settings) for name, evaluation in evaluations.items()},
        "stop": _find_stop_rules(plan),
        "resources": plan["scheduling"]["resources"] if "scheduling" in plan else None,
    }
    return {key: value for key, value in content.items() if value} | format_axes_and_search(plan)


def _find_stop_rules(plan: Plan) -> dict[str, object]:
    """The file's key `stop`. A plan has it only in the settings of its trials."""
    rules = [
        {
            **cell["trainer"].get("stop_at", {}),
            **{metric: f"< {bound}" for metric, bound in cell["trainer"].get("stop_below", {}).items()},
        }
        for cell in read_cell_settings(plan).values()
    ]
    return {metric: bound for metric, bound in next(iter(rules), {}).items() if all(metric in each for each in rules)}
