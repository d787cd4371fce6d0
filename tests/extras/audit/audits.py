"""Audits of the plain loop. Each set of options is recorded once."""

import json
from functools import cache
from pathlib import Path

from minrl.extras.audit.result import read_stored_audit
from minrl.extras.audit.run import audit_recording, load_expected_formula
from tests.extras.audit.forked import recorded

LOOP = Path(__file__).with_name("plain_loop.py")
REINFORCE = {"wrong": -1.0, "baseline": "none", "std": "none"}


@cache
def recording_of(options):
    return recorded(LOOP, options)


def audited(options, expect="grpo"):
    return _audit_once(json.dumps(options), expect)


@cache
def _audit_once(options, expect):
    return audit_recording(recording_of(options), expect and load_expected_formula(expect))


def audit_change(before, change, folder):
    """Stores the audit of a loop, changes the loop, and audits it against that file."""
    file = folder / "before.json"
    file.write_text(audited(before, None).to_json())
    return audit_recording(recording_of(json.dumps(before | change)), read_stored_audit(file))


def changes(audit):
    return {part: audit.parts[part] for part in audit.differences}
