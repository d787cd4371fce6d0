"""The keys of a claims file, and the forms of their values. `claims_file` checks what the values mean."""

from typing import Any

from minrl.analysis.claims.catalogue import Direction, HypothesisKind
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.core.schemas import KeyPath, Schema, mapping_with_keys, one_of

_ANY: Schema = {}
_LIST: Schema = {"title": "a list", "type": "array"}
_MAPPING: Schema = {"title": "a mapping", "type": "object"}
_POSITIVE = {"title": "a number above 0", "type": "number", "exclusiveMinimum": 0}
_TRAINED_NAME = {"title": "one name other than base", "type": "string", "not": {"const": UNTRAINED_VARIANT}}
_NAME = {"not": {"type": ["array", "object"]}}
_ROLES = {"title": "a role or a list of roles", "not": {"type": "object"}, "items": _NAME}

ENDPOINT_KEYS = ("metric", "measure", "words", "unit")
TEST_KEYS: dict[str, Schema] = {
    "endpoint": _ANY,
    "of": _ROLES,
    "against": _ROLES,
    "test": one_of(list(HypothesisKind)),
    "direction": one_of(list(Direction)),
    "at": _MAPPING,
    "picture": _ANY,
    "name": _ANY,
    "margin": _POSITIVE,
    "budget": _ANY,
    "leader": _ROLES,
    "above": _POSITIVE | {"title": "between 0 and 1, such as 0.75", "exclusiveMaximum": 1},
}
_TESTS = _LIST | {"items": mapping_with_keys(TEST_KEYS, required=("endpoint", "of", "against", "test"))}
CLAIM_KEYS: dict[str, Schema] = {
    "statement": _ANY,
    "tests": _TESTS,
    "id": {"title": "a whole number", "type": "integer"},
    "where": _ANY,
    "paper": _ANY,
    "question": {"title": "the name of a question", **_NAME},
    "sweeps": _LIST,
    "may_differ": _LIST | {"type": ["array", "null"]},
    "beside": _TESTS,
    "notes": mapping_with_keys({status.value: _ANY for status in ClaimStatus if status is not ClaimStatus.not_tested}),
}
_ENDPOINT = mapping_with_keys(dict.fromkeys(ENDPOINT_KEYS, _ANY), required=ENDPOINT_KEYS)
# Readers must know what counts as a difference, and why.
_RELEVANT = mapping_with_keys({"difference": _POSITIVE, "because": _ANY}, required=("difference", "because"))
SECTIONS: dict[str, Schema] = {
    "title": _ANY,
    "paper": _ANY,
    "evaluation": {"title": "the name of an evaluation", "type": "string"},
    "roles": _MAPPING,
    "reference": _MAPPING,
    "endpoints": _MAPPING | {"additionalProperties": _ENDPOINT},
    "relevant": {
        "title": "a mapping, e.g. relevant: {score: {difference: 0.01, because: one point}}",
        "type": "object",
        "additionalProperties": _RELEVANT,
    },
    "questions": _MAPPING,
    "gain": mapping_with_keys(dict.fromkeys(("endpoint", "of", "control"), _TRAINED_NAME), required=("endpoint", "of")),
    "claims": _LIST | {"items": mapping_with_keys(CLAIM_KEYS, required=("statement", "tests"))},
}
CLAIMS_SCHEMA = mapping_with_keys(SECTIONS, required=("relevant", "claims"))


def describe_place(content: Any, path: KeyPath) -> str:
    """Names a place in the file's `content` as readers count: ``claim 3, test 1: margin``."""
    if len(path) < 2 or path[0] != "claims":
        return ": ".join(map(str, path))
    _, index, *keys = path
    claim = content["claims"][index]
    place = f"claim {claim.get('id', index + 1) if isinstance(claim, dict) else index + 1}"
    if len(keys) > 1:
        _, test_index, *keys = keys
        place += f", test {test_index + 1}"
    return ": ".join([place, *keys])
