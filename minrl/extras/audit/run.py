"""One audit, from the user's command to the answer."""

import re
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.config.preset_files import list_presets
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.files import parse_user_path
from minrl.core.outputs import write_output
from minrl.extras.audit import assumptions
from minrl.extras.audit.checks import SOUND_CHECKS, describe_checks, has_finding
from minrl.extras.audit.clues import (
    PERMANENT_BLIND_SPOTS,
    can_recompute_gradients,
    describe_unexplained_parts,
    list_ambiguities,
    list_blind_spots,
)
from minrl.extras.audit.evidence import RELATIVE_TOLERANCE, GradientEvidence, extract_gradient_evidence
from minrl.extras.audit.expectation import ExpectedFormula, merge_fields
from minrl.extras.audit.experiment import (
    derive_formula,
    format_sweep_yaml,
    load_algorithm_preset,
    translate_to_settings,
)
from minrl.extras.audit.fit import UNKNOWN_FORMULA, FormulaFit, FormulaSearch
from minrl.extras.audit.formula import (
    Fields,
    GradientFormula,
    PartFields,
    find_changed_fields,
    find_differing_parts,
    get_part_label,
)
from minrl.extras.audit.recording import ProbeRecording, build_probe_recording
from minrl.extras.audit.result import Audit, read_stored_audit
from minrl.extras.audit.running import run_command_with_probe


def run_audit(command: Sequence[str], expected: ExpectedFormula | None, timeout_s: float) -> Audit:
    """Runs the command with the probe, and audits it. Raises `ConfigError` if it fails or cannot be audited."""
    if not command:
        raise ConfigError("give your training command after --, as in: minrl audit -- python train.py")
    if not timeout_s > 0:
        raise ConfigError(f"--timeout {timeout_s} must be above 0")
    with tempfile.TemporaryDirectory(prefix="minrl-audit-") as folder:
        events = run_command_with_probe(command, Path(folder), timeout_s)
    return audit_recording(build_probe_recording(events), expected)


def load_expected_formula(name: str) -> ExpectedFormula:
    """Loads a preset of `algorithm`, or the file of an earlier audit. Raises `ConfigError` for any other name."""
    known = list_presets("algorithm")
    if name not in known:
        if (file := parse_user_path(name, "--expect")).is_file():
            return read_stored_audit(file)
        raise ConfigError(f"--expect {name} is neither a preset nor a file{did_you_mean(name, known)}")
    formula = derive_formula(load_algorithm_preset(name))
    if formula is None:
        raise ConfigError(f"an audit has no formula for the preset {name}: expect another, or leave out --expect")
    return ExpectedFormula(name, formula, is_preset=True)


def audit_recording(recording: ProbeRecording, expected: ExpectedFormula | None) -> Audit:
    """Measures the formula of a recorded run, and then compares it with the expected one."""
    sampler_check = _trace_sampler(recording)
    evidence = extract_gradient_evidence(recording)
    search = FormulaSearch(evidence)
    fits = search.find_fits() if evidence.remainder <= RELATIVE_TOLERANCE else []
    simplest = fits[0] if fits else FormulaFit(UNKNOWN_FORMULA, () if evidence.is_shifted else ("token weights",))
    if expected is not None:
        shows_limit = any(use.sampled.is_cut_off for use in recording.uses)
        expected = expected.with_length_limit(recording.limit if shows_limit else None)
        fits = _sort_nearest_first(fits, expected) if fits else []
    fit = fits[0] if fits else simplest
    checks = _run_checks(evidence, fit, sampler_check)
    audit = Audit(
        parts=fit.formula.parts() | describe_checks(checks),
        expected=None,
        expected_parts={},
        unexplained=fit.unknown,
        clues=describe_unexplained_parts(evidence, search, fits[0] if fits else None, expected) if fit.unknown else [],
        equivalent=[],
        notes=[*evidence.notes, *_list_formula_notes(fit.formula)],
        not_seen=[*list_blind_spots(evidence, search, checks), *list_ambiguities(fits, simplest)],
        settings=[],
        lacking=[],
        run=_describe_run(evidence),
        formula=fit.formula,
        edges=fit.edges,
        checks=checks,
    )
    if assumptions.is_training_delayed(recording) and not has_finding(checks["sampler"]):
        audit = replace(
            audit, notes=[*audit.notes, "The sampler runs ahead of training, so new batches are off-policy."]
        )
    if fits and not fit.unknown:
        audit = _add_settings(audit, fits, expected)
    if expected is not None:
        audit = _add_comparison(audit, fits, expected)
    return replace(audit, not_seen=[*audit.not_seen, *PERMANENT_BLIND_SPOTS])


def _trace_sampler(recording: ProbeRecording) -> Fields | None:
    """Checks the sampler, and dates each response by its sampling. A script may call the reward some updates later."""
    origins = assumptions.trace_response_origins(recording)
    sampler_check = assumptions.check_sampler(origins)
    versions = {
        sampled.group: origin.policy_version
        for sampled, origin in origins.items()
        if origin is not None and len(sampled.letters) >= assumptions.MIN_LETTERS
    }
    for sampled in recording.sampled:
        origin = origins.get(sampled)
        sampled.version = versions.get(sampled.group, sampled.version if origin is None else origin.policy_version)
    return sampler_check


def _sort_nearest_first(fits: Sequence[FormulaFit], expected: ExpectedFormula) -> list[FormulaFit]:
    """Sorts equivalent fits by their differing parts. The simplest stays first unless fewer fields differ, too.

    Otherwise a contrived formula could hide one difference in a part that differs anyway.
    """
    nearest = sorted(fits, key=lambda fit: len(expected.list_differing_parts(fit.formula, fit.edges)))
    counts = [expected.count_changed_fields(fit.formula, fit.edges) for fit in (nearest[0], fits[0])]
    return nearest if counts[0] < counts[1] else list(fits)


def _run_checks(evidence: GradientEvidence, fit: FormulaFit, sampler_check: Fields | None) -> PartFields:
    """The parts that the recording shows directly."""
    recording = evidence.recording
    checks: PartFields = {**SOUND_CHECKS, **evidence.faults}
    if fit.formula.mask is None and not has_finding(checks["tokens"]):
        checks["tokens"] = None
    sampling = evidence.sampling_temperature
    if evidence.remainder > RELATIVE_TOLERANCE or not evidence.weight.any():
        checks["temperature"] = None
    elif sampling is None:
        checks["temperature"] = {"training": evidence.temperature}
    else:
        finding = "unequal" if abs(sampling - evidence.temperature) > 2e-3 else "sound"
        checks["temperature"] = {"finding": finding, "sampling": sampling, "training": evidence.temperature}
    checks["sampler"] = sampler_check if evidence.has_policy_changed else None
    ratio = fit.formula.ratio
    ignores_sampler = "ratio" in fit.unknown if ratio is None else ratio.kind == "none" or ratio.old != "sampler"
    if ignores_sampler and assumptions.is_training_delayed(recording) and not has_finding(sampler_check):
        checks["sampler"] = {"finding": "delayed"}
    checks["layers"] = assumptions.check_layer_gradients(recording, can_recompute_gradients(evidence))
    checks["frozen layers"] = assumptions.check_frozen_layers(recording)
    return checks


def _describe_run(evidence: GradientEvidence) -> dict[str, object]:
    recording = evidence.recording
    return {
        "updates": len(recording.updates),
        "off_policy_updates": len(set(evidence.version[evidence.is_off_policy])),
        "responses": len(recording.sampled),
        "processes": recording.ranks,
        "temperature": evidence.temperature if evidence.remainder <= RELATIVE_TOLERANCE else None,
        "packages": dict(recording.packages),
    }


def _add_settings(audit: Audit, fits: Sequence[FormulaFit], expected: ExpectedFormula | None) -> Audit:
    """Adds minrl's settings, for the equivalent formula that minrl can express best."""
    fit = min(fits, key=lambda fit: fit.formula.count_unsupported_forms())
    formula = fit.formula if expected is None else expected.adopt_clip_bounds(fit.formula, fit.edges)
    translation = translate_to_settings(formula, _choose_start_preset(formula, expected), audit.run["temperature"])
    faults = [part for part in SOUND_CHECKS if has_finding(audit.checks[part])]
    lacking = list(dict.fromkeys([*translation.lacking, *faults]))
    return replace(audit, settings=translation.settings, lacking=lacking, _trainable=formula)


def _add_comparison(audit: Audit, fits: Sequence[FormulaFit], expected: ExpectedFormula) -> Audit:
    fields = merge_fields(audit.formula.fields(audit.edges), audit.checks)
    differences = find_differing_parts(fields, expected.fields)
    parts = dict(audit.parts)
    expected_parts = expected.parts
    for part in differences:
        if parts[part] == expected_parts[part] or None in (parts[part], expected_parts[part]):
            changed = find_changed_fields(fields[part], expected.fields[part])
            parts[part] = _append_fields(parts[part], fields[part] or {}, changed)
            expected_parts[part] = _append_fields(expected_parts[part], expected.fields[part] or {}, changed)
    return replace(
        audit,
        parts=parts,
        expected=expected.name,
        expected_parts=expected_parts,
        differences=differences,
        equivalent=_describe_equivalent_formulas(expected, fits),
        notes=[*audit.notes, *expected.list_tolerated(audit.formula)],
        not_seen=[*audit.not_seen, *expected.list_uncompared(audit.formula, audit.edges)],
    )


def _append_fields(description: str | None, fields: Fields, names: Sequence[str]) -> str:
    """Shows a difference that the description hides."""
    values = ", ".join(f"{name}: {fields[name]}" for name in names)
    return values if description is None else f"{description} ({values})"


def _choose_start_preset(formula: GradientFormula, expected: ExpectedFormula | None) -> str:
    """The preset from which the settings start."""
    if expected is not None and expected.is_preset:
        return expected.name
    return "reinforce" if formula.advantage is not None and formula.advantage.baseline == "none" else "grpo"


def _describe_equivalent_formulas(expected: ExpectedFormula, fits: Sequence[FormulaFit]) -> list[str]:
    """Lines for formulas that are as near to the expected one as the best, but differ from it in other parts."""
    if not fits or fits[0].unknown:
        return []
    best = expected.list_differing_parts(fits[0].formula, fits[0].edges)
    lines: dict[tuple[str, ...], str] = {}
    for fit in fits[1:]:
        differing = expected.list_differing_parts(fit.formula, fit.edges)
        parts = fit.formula.parts()
        is_as_simple = fit.formula.has_several_averages <= fits[0].formula.has_several_averages
        if len(differing) == len(best) and differing != best and is_as_simple:
            instead = " and ".join(f'{get_part_label(name)} "{parts[name]}"' for name in differing if name not in best)
            replaced = " and ".join(get_part_label(name) for name in best if name not in differing)
            lines.setdefault(tuple(differing), f"In place of that {replaced}, {instead} gives the same gradient.")
    return list(lines.values())


def _list_formula_notes(formula: GradientFormula) -> list[str]:
    notes = []
    if formula.ratio is not None and formula.ratio.kind == "none":
        notes.append(
            "Older samples are trained without a ratio. If your code has one, it is always 1, as when the old "
            "log-probabilities are computed again for each update."
        )
    elif formula.ratio is not None and formula.ratio.kind != "truncated" and not formula.ratio.is_usual:
        notes.append(
            "PPO takes the minimum of the clipped and the unclipped term, so each bound acts on one sign only."
        )
    if formula.kl is not None and formula.kl.reference == "sampler":
        notes.append("The KL term's reference moves with the policy. It is not a frozen copy of the first model.")
    if formula.kl is not None and formula.kl.form == "k1":
        notes.append(
            "A k1 term gives all tokens the same weight. So does a bonus of -log p, which is often called entropy."
        )
    if formula.scale is not None and formula.scale > 0 and formula.scale != 1 and formula.scales_all:
        notes.append("Adam nearly cancels a constant scale, unless the gradient is clipped.")
    return notes


def write_audit_sweep(audit: Audit, expected: ExpectedFormula, file: Path) -> str | None:
    """Writes a sweep file that trains the expected formula and the audited one, or returns why there is none."""
    if not audit.differences or audit.unexplained:
        return "the audit has no explained difference to test"
    start = _choose_start_preset(expected.formula, expected)
    temperature = audit.run["temperature"]
    variants = {}
    audited = audit._trainable or audit.formula
    for name, formula in (("expected", _adopt_audited_rewards(expected, audited)), ("audited", audited)):
        settings = translate_to_settings(formula, start, temperature).settings
        # The toy task keeps its own length limit.
        variants[name] = [setting for setting in settings if not setting.startswith("rollout.max_response_length")]
    if variants["expected"] == variants["audited"]:
        return "minrl has no setting for any of the differences"
    left_out = [part for part in audit.differences if part in audit.lacking]
    name = re.sub(r"\W+", "_", file.stem, flags=re.ASCII).strip("_") or "audit"
    write_output(file, format_sweep_yaml(name, variants, not audit.run["off_policy_updates"], left_out))
    return None


def _adopt_audited_rewards(expected: ExpectedFormula, audited: GradientFormula) -> GradientFormula:
    """The expected formula with the audited rewards and epsilon, where these do not count as a difference."""
    formula = expected.formula
    advantage, measured = formula.advantage, audited.advantage
    if advantage is None or measured is None:
        return formula
    for changes in ({"right": measured.right, "wrong": measured.wrong}, {"epsilon": measured.epsilon}):
        changed = replace(advantage, **changes)  # type: ignore[arg-type]
        if not expected.list_differing_parts(replace(formula, advantage=changed), expected.edges):
            advantage = changed
    return replace(formula, advantage=advantage)
