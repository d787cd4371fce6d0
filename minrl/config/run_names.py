"""Readable names for runs: the model, the task and the held-out problems.

They come from settings with dotted names, as in `compose.flatten`, in MLflow and in tables of runs. So they also work
for old runs, as far as their parameters are known. Unknown parts are left out, never guessed.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any

import yaml

from minrl.config.schema import default_settings

TOY_VOCAB_SIZE = 98  # printable ASCII characters, padding, end of sequence
_EVAL_KEY, _MIX_KEY = "task.params.eval", "task.params.mix"
_SHAPE_KEYS = ("model.hidden_size", "model.intermediate_size", "model.num_layers")
_FAMILIES = {"qwen2": "Qwen2", "llama": "Llama"}

DESCRIBED_PREFIXES = ("model.", "task.", "evaluation.", "program.command")  # what `build_run_description` reads


@dataclass(frozen=True, order=True)
class RunDescription:
    """The model, task and evaluation size of one run, or of several similar ones. Unknown fields are None.

    `heldout` is the number of held-out problems used during training, and `final` that of the final evaluation.
    """

    model: str | None = None
    task: str | None = None
    heldout: int | None = None
    final: int | None = None

    @property
    def is_toy(self) -> bool:
        """Whether the model is a toy model. Only its name shows this, because stored runs record nothing else."""
        return self.model is not None and self.model.startswith("toy ")

    def __str__(self) -> str:
        return format_run_descriptions([self])


def build_run_description(settings: Mapping[str, Any], heldout: int | None = None) -> RunDescription:
    """Describes a run from its flattened settings. None and MLflow's texts for null count as not set.

    `heldout` is the number that a trial has recorded. Without it, the number is given only if the settings determine
    it.
    """
    known = {key: value for key, value in settings.items() if value not in (None, "", "null", "None")}
    if "program.command" in known:
        return RunDescription(task=_strip_command_options(str(known["program.command"])))
    return RunDescription(
        _describe_model(settings, known),
        _describe_task(known),
        _count_heldout_problems(known) if heldout is None else heldout,
    )


def _strip_command_options(command: str) -> str:
    """A command without its options: ``python train.py``, ``python -m verl.trainer.main_ppo``."""
    if python := re.search(r"python\S*( -\w)* \S+", command):
        return python[0]
    start = re.split(r" -|{", command)[0].strip()
    if "=" not in start and "\n" not in start:
        return start
    scripts = re.findall(r"[\w./-]+\.(?:sh|py)\b", command)  # it first sets variables, or has several lines
    return scripts[-1] if scripts else "custom trainer"


def format_run_descriptions(all_names: Iterable[RunDescription]) -> str:
    """One text for one or several kinds of runs; empty if nothing is known.

    Example: ``toy Qwen2, 0.2 M parameters; math (math500, minerva_math), 772 held-out problems``.
    """
    runs = list(all_names)
    model = _join_unique(run.model for run in runs)
    counts = [str(count) for count in sorted({run.heldout for run in runs if run.heldout is not None})]
    noun = "problem" if counts == ["1"] else "problems"
    problems = f"{' or '.join(counts)} held-out {noun}" if counts else ""
    task = ", ".join(filter(None, (_join_unique(run.task for run in runs), problems)))
    return append_final_problem_count("; ".join(filter(None, (model, task))), (run.final for run in runs))


def append_final_problem_count(description: str, counts: Iterable[float | None]) -> str:
    """Appends the size of the final evaluation to a description that ends with another number of problems."""
    final = " or ".join(str(int(count)) for count in sorted({count for count in counts if count is not None}))
    during = re.search(r"(\d+(?: or \d+)*) held-out problems?$", description)
    return (
        f"{description} ({final} in the final evaluation)" if final and during and during[1] != final else description
    )


def short_model_name(path: str) -> str:
    """A short name for a model: the last part of its folder or hub name. So a copy elsewhere has the same name.

    Trained policies are always in ``policy``, so their trial's folder is included. In the hub's cache, the last folder
    is a hash, and the model's name is above it.
    """
    parts = path.rstrip("/").split("/")
    hub = [part for part in parts if part.startswith("models--")]
    if hub and "snapshots" in parts:
        return hub[-1].split("--")[-1]
    return "/".join(parts[-2:] if parts[-1] == "policy" else parts[-1:])


def _describe_model(settings: Mapping[str, Any], known: Mapping[str, Any]) -> str | None:
    """The name of a pretrained model, with its SFT steps if it has any; or a toy model's shape."""
    if "model.path" not in known:
        return _describe_toy_model(settings, known)
    name = short_model_name(str(known["model.path"]))
    steps = int(float(known.get("model.sft.steps", 0)))
    return f"{name} after {steps} steps of SFT" if steps else name


def _describe_toy_model(settings: Mapping[str, Any], known: Mapping[str, Any]) -> str | None:
    """A toy model's name, from its shape. None for runs that do not record that `model.path` is not set."""
    if "model.path" not in settings or any(key not in known for key in _SHAPE_KEYS):
        return None
    shape = {**default_settings(), **known}
    family = str(shape["model.architecture"])
    return f"toy {_FAMILIES.get(family, family)}, {_format_count(_count_parameters(shape, family))} parameters"


def _count_parameters(shape: Mapping[str, Any], family: str) -> int:
    """The number of parameters of Hugging Face's Qwen2 and Llama.

    `trainer.trial.forecast.shapes` calculates it by parts.
    """
    hidden, intermediate, layers = (int(shape[key]) for key in _SHAPE_KEYS)
    heads = int(shape["model.num_heads"])
    kv_width = hidden // heads * int(shape["model.num_kv_heads"] or heads)
    bias = hidden + 2 * kv_width if family == "qwen2" else 0
    layer = 2 * hidden * (hidden + kv_width) + 3 * hidden * intermediate + bias + 2 * hidden
    tied = str(shape["model.tie_embeddings"]).lower() == "true"
    return layers * layer + hidden + TOY_VOCAB_SIZE * hidden * (1 if tied else 2)


def _format_count(number: int) -> str:
    """``0.2 M``, ``34 M``, ``3.2 k``: two digits are enough to tell toy models apart."""
    unit, size = ("M", 1e6) if number >= 1e5 else ("k", 1e3)
    return f"{number / size:.2g} {unit}" if number < 100 * size else f"{number / size:.0f} {unit}"


def _describe_task(known: Mapping[str, Any]) -> str | None:
    if "task.name" not in known:
        return None
    match name := str(known["task.name"]):
        case "math":
            parts = _heldout_set_names(known)
        case "reasoning_gym":
            name = "reasoning-gym"
            parts = _reasoning_gym_datasets(known)
        case "verifiers" if "task.params.environment" in known:
            parts = [str(known["task.params.environment"])]
        case _:
            parts = []
    return f"{name} ({', '.join(parts)})" if parts else name


def _reasoning_gym_datasets(known: Mapping[str, Any]) -> list[str]:
    """The names of the Reasoning Gym datasets: a single one, or those of the mix."""
    mixed = sorted(key.split(".")[3] for key in known if key.startswith(f"{_MIX_KEY}.") and key.endswith(".weight"))
    return [str(known["task.params.dataset"])] if "task.params.dataset" in known else mixed


def _heldout_set_names(known: Mapping[str, Any]) -> list[str]:
    """The held-out sets of `trainer.tasks.math`, from their names or from a list of folders, which is kept as text."""
    names = sorted(key.removeprefix(f"{_EVAL_KEY}.") for key in known if key.startswith(f"{_EVAL_KEY}."))
    try:
        parsed = yaml.safe_load(str(known.get(_EVAL_KEY)))
    except yaml.YAMLError, RecursionError:  # MLflow cuts off long texts
        return names
    folders = parsed if isinstance(parsed, list) else []
    return names or sorted(PurePath(str(path)).name for path in folders)


def _count_heldout_problems(known: Mapping[str, Any]) -> int | None:
    """The number of held-out problems if the settings determine it.

    For generated sums it is a parameter. Rounding by level may reduce it by less than one per level.
    """
    limit = known.get("evaluation.problems")
    available = known.get("task.params.heldout_problems")
    if known.get("task.name") == "reasoning_gym" and limit is not None and available is not None:
        return min(int(limit), int(available))
    if known.get("task.name") not in ("arithmetic", "calculator") or limit is None or available is None:
        return None
    levels = {key.split(".")[3] for key in known if key.startswith("task.params.levels.")}
    return int(limit) if levels and int(limit) <= int(available) - len(levels) else None


def _join_unique(names: Iterable[str | None]) -> str:
    unique: Collection[str] = sorted({name for name in names if name})
    return " and ".join(unique)
