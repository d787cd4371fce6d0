"""The keys of a sweep file, and the forms of their values. `spec` checks what the values mean.

The table in docs/reference/sweeps.md and the schema for editors are generated from `list_sweep_keys`.
"""

from minrl.core.schemas import DIALECT, Schema, mapping_with_keys
from minrl.core.seeds import MAX_SEED
from minrl.sweeps.grid.keys import AMOUNT, TEXT, TIME, SweepKey
from minrl.sweeps.grid.values import MAX_RETRIES, MAX_TRIALS
from minrl.sweeps.trainers.registry import TRAINERS

_SEED = {"type": "integer", "minimum": 0, "maximum": MAX_SEED}
_OVERRIDES: Schema = {
    "title": "a list of overrides, e.g. [algorithm=grpo, optim.lr=1e-4]",
    "type": ["array", "null"],
    "items": {"type": "string"},
}
_AXIS = {"title": "a list of values, e.g. [4, 8]", "type": "array", "minItems": 1}
_AXES: Schema = {
    "title": "a mapping of settings to lists of values",
    "type": ["object", "null"],
    "additionalProperties": _AXIS | {"type": ["array", "object"], "additionalProperties": _AXIS},
}
_PRICE_PATTERN = r"^\d{1,9}(\.\d{1,9})? ([^\W\d_]{1,9}|[$€£¥])$"
_TAG = {"title": "a text in quotes", "type": ["string", "integer"]}  # YAML would turn 1.10 into 1.1, and no into False
# Commands are rejected, because a sweep file may come from someone else.
_WEBHOOK = {
    "title": "the address of a webhook (commands are for `minrl sweep --notify`)",
    "type": ["string", "null"],
    "pattern": r"^https?://[^/\s]",
}
_DISPLAY_NAMES = {
    "title": "a mapping of ids to names",
    "type": ["object", "null"],
    "additionalProperties": {"title": "a text in quotes", "type": "string"},
}
_TUNING_KEYS: dict[str, Schema] = {
    "over": {"type": "object", "additionalProperties": {"type": "array"}},
    "seeds": {"type": "array", "items": {"type": "integer"}},
    "cost": {"type": "object"},
    "variants": {"type": "object", "additionalProperties": _OVERRIDES | {"type": "array"}},
}


_COMMON_KEYS = {
    "name": SweepKey("my_ablation", "Name of the sweep and of its folder.", {"title": "a label"}),
    "variants": SweepKey(
        "{grpo: [algorithm=grpo]}",
        "Label and settings of each variant.",
        {
            "title": "a mapping of labels to overrides",
            "type": "object",
            "minProperties": 1,
            "additionalProperties": _OVERRIDES,
        },
    ),
    "seeds": SweepKey(
        "[0, 1, 2]",
        "Each variant runs once with each seed.",
        {"title": "a list of whole numbers from 0 on", "type": "array", "items": _SEED},
    ),
    "scale": SweepKey(
        "tiny",
        "Preset of model, task and machine; default: `tiny`.",
        {"title": "the name of a preset", "type": "string"},
    ),
    "overrides": SweepKey(
        "[trainer.steps=60]",
        "Settings for all trials. A variant's own settings [replace them](sweeps.md#which-value-a-trial-gets).",
        _OVERRIDES | {"title": "a list of overrides"},
    ),
    "axes": SweepKey(
        "{rollout.n: [4, 8]}",
        "Runs each variant that uses the setting with each value. A variant can have [its own](sweeps.md#axes).",
        _AXES,
    ),
    "search": SweepKey(
        "{optim.lr_scale: [0.333, 1, 3]}",
        "Like `axes`, but values that lose [get no more seeds](sweeps.md#search-for-the-best-value).",
        _AXES,
    ),
    "search_by": SweepKey("pass@k", "Metric that decides the search; default: the main result.", TEXT),
    "search_beyond": SweepKey(
        "1",
        "Most values that the search adds beyond each end of a list; default: 2.",
        {"title": "a whole number from 0 to 5", "type": "integer", "minimum": 0, "maximum": 5},
    ),
    "evaluations": SweepKey(
        "[svamp, mine.jsonl]",
        "[Further benchmarks](evaluation.md#several-evaluations): their names or paths, or the settings of each.",
        {
            "title": "a list of benchmarks, or a mapping of names to settings",
            "type": ["object", "array", "null"],
            "items": TEXT,
            "additionalProperties": _OVERRIDES | {"type": ["array", "string", "null"]},
        },
    ),
    "display_names": SweepKey(
        "{variants: {grpo: GRPO}, benchmarks: {held_out: ASDiv}}",
        "[Names for readers](publishing.md#display-names), in all tables and figures.",
        mapping_with_keys({"variants": _DISPLAY_NAMES, "benchmarks": _DISPLAY_NAMES})
        | {"title": "a mapping with variants, benchmarks or both", "type": ["object", "null"]},
        "The names in tables and figures. Changing them trains nothing.",
    ),
    "resources": SweepKey(
        "{cpus: 1, gpus: 0}",
        "For each process of a trial; default: those of the scale.",
        mapping_with_keys({"cpus": AMOUNT, "gpus": AMOUNT}) | {"title": "a mapping", "type": ["object", "null"]},
    ),
    "concurrency": SweepKey(
        "2",
        "Most trials at a time; default: as many as cores, GPUs and memory allow.",
        {
            "title": f"a whole number from 1 on, {MAX_TRIALS:,} at most",
            "type": ["integer", "null"],
            "minimum": 1,
            "maximum": MAX_TRIALS,
        },
    ),
    "stop": SweepKey(
        "{reward/accuracy: 0.95, rollout/entropy: < 0.01}",
        "Finishes a trial when a metric reaches a value, and stops it when one falls below (`<`): "
        "[stop rules](sweeps.md#stop-trials-early).",
        {"title": "a mapping of metrics to limits", "type": ["object", "null"]},
    ),
    "budget": SweepKey("2 h", "Stops the sweep after this time. Run it again to resume.", TIME),
    "grace": SweepKey(
        "90 s",
        "Time to finish the current steps after an interrupt; default: no limit, or 10 min with `minrl submit`.",
        TIME,
    ),
    "retries": SweepKey(
        "3",
        "Restarts of a trial whose process, machine or reward service failed; default: 3.",
        {"title": f"a whole number from 0 to {MAX_RETRIES}", "type": "integer", "minimum": 0, "maximum": MAX_RETRIES},
    ),
    "priority": SweepKey(
        "[grpo]",
        "Runs these variants first, with all seeds.",
        {"title": "a list of variants", "type": ["array", "null"]},
    ),
    "price": SweepKey(
        "2.50 EUR",
        "Price of a GPU hour, for the cost estimate of `--dry-run`.",
        {"title": "an amount for a GPU and an hour", "type": ["string", "null"], "pattern": _PRICE_PATTERN},
    ),
    "notify": SweepKey("https://chat.example/x", "Webhook (Slack format) for the first failure and the end.", _WEBHOOK),
    "tags": SweepKey(
        "{project: rlvr}",
        "Tags of the sweep's runs in MLflow.",
        {"title": "a mapping of names to texts", "type": ["object", "null"], "additionalProperties": _TAG},
    ),
    "upload": SweepKey(
        "[logs, code]",
        "What an MLflow server [also gets](mlflow.md#logs-and-code); default: neither.",
        {"title": "a list with logs, code or both", "type": ["array", "null"], "items": {"enum": ["logs", "code"]}},
    ),
    "tuned": SweepKey(
        "{over: {optim.lr_scale: [0.333, 1, 3]}, seeds: [1000, 1001]}",
        "From `minrl tune` up to 0.9: the values and seeds that it tried, their cost, and the tuned variants.",
        mapping_with_keys(_TUNING_KEYS, required=("over", "seeds"))
        | {"title": "what `minrl tune` wrote", "type": ["object", "null"]},
    ),
}
REQUIRED_KEYS = ("name", "variants", "seeds")


def list_sweep_keys() -> dict[str, SweepKey]:
    """The keys of all sweep files, and then those of single trainers."""
    return _COMMON_KEYS | {name: key for trainer in TRAINERS.values() for name, key in trainer.keys.items()}


def build_file_schema() -> Schema:
    """The schema of a file whose settings are lists of overrides (`Trainer.read_settings`)."""
    properties = {
        name: key.schema | {"title": f"{key.schema['title']}, e.g. {name}: {key.example}", "description": key.text}
        for name, key in list_sweep_keys().items()
    }
    return mapping_with_keys(properties, REQUIRED_KEYS)


def build_sweep_schema() -> Schema:
    """The schema for editors. A key that chooses a trainer also leaves the form of the settings to it."""
    schema = build_file_schema()
    settings = {name: schema["properties"][name] for name in ("variants", "overrides", "axes", "search")}
    return {
        "$schema": DIALECT,
        **schema,
        "title": "A sweep file of minrl",
        "properties": schema["properties"] | {name: {"description": _COMMON_KEYS[name].text} for name in settings},
        "if": {"anyOf": [{"required": [key]} for key in TRAINERS]},
        "else": {"properties": settings},
    }
