"""A trial's files and a sweep's plan as they leave the runs folder: with their secrets masked."""

import json
from pathlib import Path
from typing import cast

import yaml

from minrl.core.files import CHECKSUM_KEY
from minrl.core.masking import find_secrets, mask_secrets
from minrl.core.private_versions import key_version, mask_versions
from minrl.records.directory import (
    ORIGIN_FILE,
    TrialIdentity,
    TrialRecord,
    parse_config_yaml,
)
from minrl.records.environment import FIELDS_WITH_SETTINGS, TrialEnvironment
from minrl.records.origin import read_origin
from minrl.records.plan import Plan
from minrl.records.planned_results import mask_result_key
from minrl.records.tried import hash_inputs


def read_masked_file(record: TrialRecord, file: Path) -> bytes:
    """The content of a trial's file: its config.yaml, environment.json, log or code. Other files have no settings."""
    content = file.read_bytes()
    if file == record.path / "config.yaml":
        config = parse_config_yaml(content)
        return content if (masked := mask_secrets(config)) == config else yaml.dump(masked, sort_keys=False).encode()
    if file == record.path / "environment.json":
        environment = json.loads(content)
        has_secrets = record.read_secrets() or find_secrets([environment.get(key) for key in FIELDS_WITH_SETTINGS])
        is_private = has_secrets or "private_versions" in environment
        return json.dumps(mask_environment(environment), indent=1).encode() if is_private else content
    if file == record.path / ORIGIN_FILE and (origin := read_origin(record.path)) is not None and origin.private:
        return json.dumps(origin.to_masked_dict(), indent=1).encode()
    if file.parent == record.path and file.suffix == ".json":
        return content
    return mask_file_content(record, content, is_python=file.suffix == ".py")


def mask_file_content(record: TrialRecord, content: bytes, is_python: bool = False) -> bytes:
    """Masks the trial's secrets wherever they appear, and other secrets by their form. All other bytes stay."""
    text = content.decode(errors="surrogateescape")
    return mask_secrets(text, known=record.read_secrets(), only_quoted=is_python).encode(errors="surrogateescape")


def mask_environment(environment: TrialEnvironment) -> TrialEnvironment:
    """It has no checksums, because guesses of a secret could be tried on them."""
    masked = {
        key: mask_secrets(value) if key in FIELDS_WITH_SETTINGS else value
        for key, value in environment.items()
        if key not in (CHECKSUM_KEY, "config_crc32", "private_versions")
    }
    return cast(TrialEnvironment, mask_versions(masked, environment.get("private_versions", ())))


def mask_plan_versions(plan: Plan) -> Plan:
    """The plan with keyed hashes for its private versions. It needs these besides `mask_plan` to leave the machine."""
    if not (private := set(plan.get("private_versions", ()))):
        return plan
    masked = mask_versions(
        cast(Plan, {key: value for key, value in plan.items() if key != "private_versions"}), private
    )
    inputs = plan.get("settings", {}).get("inputs", {}).values()
    digests = {hash_inputs(hashes): hash_inputs(mask_versions(hashes, private)) for hashes in inputs}
    for trial in (trial for cell in masked.get("tried", ()) for trial in cell["trials"]):
        trial["inputs"] = digests.get(trial["inputs"]) or key_version(trial["inputs"])
    return masked


def mask_plan(plan: Plan) -> Plan:
    """The plan without secrets, and without hashes and names that were made from them."""
    public = cast(Plan, {key: value for key, value in plan.items() if key not in (CHECKSUM_KEY, "private_key")})
    masked = mask_secrets(public)
    if masked == public:
        return masked
    folders = {}
    for entry, original in zip(masked.get("trials", ()), plan.get("trials", ()), strict=True):
        entry.pop("evaluate", None)  # only the trial's folder is compared with this hash
        for digests in (entry.get("results", {}), entry.get("evaluations", {})):
            for name, digest in digests.items():
                digests[name] = mask_result_key(digest, plan["evaluations"][name]["settings"] if name else public)
        if entry.get("axes") != original.get("axes") and "directory" in entry:
            identity = TrialIdentity("", entry["variant"], entry["seed"], entry["trial_id"], entry["axes"])
            entry["directory"] = folders[original["directory"]] = identity.folder
    for evaluation in masked.get("evaluations", {}).values():
        evaluation.pop("masked_fingerprint", None)  # the trials' entries have it
    if inputs := masked.get("settings", {}).get("inputs"):
        masked["settings"]["inputs"] = {folders.get(name, name): hashes for name, hashes in inputs.items()}
    return masked
