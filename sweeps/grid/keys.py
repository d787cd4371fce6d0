"""Describes a key of a sweep file, for its schema and for the manual."""

from typing import NamedTuple

from minrl.core.schemas import Schema, mapping_with_keys
from minrl.sweeps.grid.values import MAX_MAGNITUDE, SECONDS_PER_UNIT

TEXT = {"title": "a text", "type": "string"}
AMOUNT = {"title": "a number from 0 on, e.g. 1.5", "type": "number", "minimum": 0, "maximum": MAX_MAGNITUDE}
TIME = mapping_with_keys(dict.fromkeys(SECONDS_PER_UNIT, AMOUNT)) | {
    "title": "a time",
    "type": ["string", "object", "null"],
    "pattern": r"^\S+ (h|min|s)$",
}


class SweepKey(NamedTuple):
    """text: for the manual. comment: stands above the key in a file that minrl writes."""

    example: str
    text: str
    schema: Schema
    comment: str = ""
