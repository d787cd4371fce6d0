"""The parts of an answer that the recording shows without a formula, and their descriptions.

The result of a check is a dictionary of fields. Its field "finding" is a key of `FINDINGS`. Stored audits contain these
keys, so they never change. The descriptions may.
"""

from collections.abc import Mapping

from minrl.extras.audit.formula import Fields, PartDescriptions, PartFields

FINDINGS = {
    "temperature": {"sound": "the sampler's", "unequal": "samples at {sampling:g}, but trains at {training:g}"},
    "accumulation": {
        "sound": "the sum of the update's backward passes",
        "changed": "the gradient is changed after the backward passes",
        "not_cleared": "gradients of earlier updates are not cleared",
        "not_shared": "the processes do not share their gradients",
        "discarded": "gradients of some micro-batches are discarded",
        "rescaled": "micro-batches are rescaled differently after their backward passes",
    },
    "context": {
        "sound": "the prompt alone",
        "whole_row": "the model also attends to what precedes the prompt in its row, such as padding",
        "other_logits": "other logits than after the prompt alone: check the attention mask and the position ids",
    },
    "prompts": {
        "sound": "each response's own",
        "mixed_up": "responses are trained after other prompts than they were rewarded for",
    },
    "tokens": {
        "sound": "",  # the formula's mask describes them
        "shifted": "each position is trained on the token {direction} the one that it predicts",
        "extra": "also {kinds}",
    },
    "sampler": {
        "sound": "has the current weights",
        "stale": "has the weights of an earlier update",
        "other_weights": "has other weights than the policy after an update",
        "delayed": "runs ahead of training, and the loss has no known ratio to it",
    },
    "layers": {
        "sound": "all trainable layers get their gradient",
        "not_optimized": "trainable, but in no optimizer: {layers}",
        "no_gradient": "no gradient in {layers}",
        "wrong_gradient": "an incomplete or changed gradient in {layers}",
    },
    "frozen layers": {"sound": "none", "frozen": "{layers}"},
}
EXTRA_TOKENS = {"padding": "padding", "after_end": "text after the EOS token", "prompt": "the prompt"}
# What a preset expects. It allows any frozen layers.
SOUND_CHECKS: PartFields = {part: {"finding": "sound"} for part in FINDINGS if part != "frozen layers"}
SOUND_DESCRIPTIONS: PartDescriptions = {
    part: findings["sound"] for part, findings in FINDINGS.items() if findings["sound"]
}

# Format 1 stored only descriptions. These phrases identify its findings, so they must not follow a new wording.
_FORMAT_1_PHRASES = {
    "accumulation": {
        "is changed": "changed",
        "not cleared": "not_cleared",
        "not share": "not_shared",
        "discarded": "discarded",
        "rescaled": "rescaled",
    },
    "context": {"also attends": "whole_row", "other logits": "other_logits"},
    "prompts": {"other prompts": "mixed_up"},
}
_FORMAT_1_EXTRA_TOKENS = {"padding": "padding", "text after": "after_end", "the prompt": "prompt"}


def has_finding(check: Fields | None) -> bool:
    """Whether the check has run, and has found something unusual."""
    return check is not None and check.get("finding", "sound") != "sound"


def describe_checks(checks: PartFields) -> PartDescriptions:
    """The description of each check; None for one that could not run."""
    parts: PartDescriptions = {}
    for part, check in checks.items():
        if check is not None and has_finding(check):
            kinds = " and ".join(EXTRA_TOKENS[kind] for kind in check.get("kinds", ()))
            values = check | {"kinds": kinds, "layers": ", ".join(check.get("layers", ()))}
            parts[part] = FINDINGS[part][check["finding"]].format_map(values)
        elif part in SOUND_DESCRIPTIONS:
            parts[part] = SOUND_DESCRIPTIONS[part] if check is not None and "finding" in check else None
    return parts


def read_format_1_checks(parts: Mapping[str, str | None], temperature: float | None) -> PartFields:
    """The checks of a stored audit of format 1. It did not check the sampler and the layers, so they must be sound."""
    checks = dict(SOUND_CHECKS)
    for part, phrases in _FORMAT_1_PHRASES.items():
        for phrase, finding in phrases.items():
            if phrase in (parts[part] or ""):
                checks[part] = {"finding": finding}
    tokens = parts["tokens"] or ""
    if tokens.startswith("also "):
        kinds = [kind for phrase, kind in _FORMAT_1_EXTRA_TOKENS.items() if phrase in tokens]
        checks["tokens"] = {"finding": "extra", "kinds": kinds}
    elif tokens.startswith("each position"):
        checks["tokens"] = {"finding": "shifted", "direction": "before" if "before" in tokens else "after"}
    description = parts["temperature"] or ""
    if description.startswith("samples at "):
        sampling = float(description.removeprefix("samples at ").partition(",")[0])
        checks["temperature"] = {"finding": "unequal", "sampling": sampling, "training": temperature}
    elif temperature is not None:
        checks["temperature"] = {"finding": "sound", "training": temperature}
    return checks
