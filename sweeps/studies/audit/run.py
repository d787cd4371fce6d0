"""One audit, from the user's command to the answer."""

from __future__ import annotations

import re
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core.errors import ConfigError, nearest
from minrl.core.files import local_path, write_atomically
from minrl.sweeps.studies.audit.clues import clues, unseen
from minrl.sweeps.studies.audit.evidence import EXACT, Evidence, evidence_of
from minrl.sweeps.studies.audit.experiment import formula_of, preset, sweep_text, translate
from minrl.sweeps.studies.audit.fit import UNKNOWN, Fit, Search
from minrl.sweeps.studies.audit.formula import Formula, Parts
from minrl.sweeps.studies.audit.recording import Recording, recording_of
from minrl.sweeps.studies.audit.result import SOUND, Audit, Expected, read_expected
from minrl.sweeps.studies.audit.running import record
from minrl.trainer.config.preset_files import presets


def run_audit(command: Sequence[str], expected: Expected | None, timeout_s: float) -> Audit:
    """Raises `ConfigError` if the command fails, or cannot be audited."""
    if not command:
        raise ConfigError("give your training command after --, as in: minrl audit -- python train.py")
    if not timeout_s > 0:
        raise ConfigError(f"--timeout {timeout_s} must be above 0")
    with tempfile.TemporaryDirectory(prefix="minrl-audit-") as folder:
        events = record(command, Path(folder), timeout_s)
    return examine(recording_of(events), expected)


def find_expected(name: str) -> Expected:
    """name: a preset of `algorithm`, or the file of an earlier audit. Raises `ConfigError` for anything else."""
    known = presets("algorithm")
    if name not in known:
        if (file := local_path(name, "--expect")).is_file():
            return read_expected(file)
        raise ConfigError(f"--expect {name} is neither a preset nor a file{nearest(name, known)}")
    formula = formula_of(preset(name))
    if formula is None:
        raise ConfigError(f"an audit has no formula for the preset {name}: expect another, or leave out --expect")
    return Expected(name, formula, formula.parts() | SOUND, {}, is_preset=True)


def examine(recording: Recording, expected: Expected | None) -> Audit:
    evidence = evidence_of(recording)
    search = Search(evidence) if expected is None else Search(evidence, expected.formula, expected.edges)
    fits = search.fits() if evidence.remainder <= EXACT else []
    fit = fits[0] if fits else Fit(UNKNOWN, () if evidence.is_shifted else ("token weights",))
    parts = fit.formula.parts() | _without_formula(evidence)
    name = None if expected is None else expected.name
    settings: Sequence[str] = []
    lacking = [
        part for part in parts if part in evidence.faults or (part in SOUND and parts[part] not in (None, SOUND[part]))
    ]
    if fits and not fit.unknown:
        translation = translate(fit.formula, _start(fit.formula, expected), evidence.temperature)
        settings, lacking = translation.settings, list(dict.fromkeys([*translation.lacking, *lacking]))
    run = {
        "updates": len(recording.updates),
        "off_policy_updates": len(set(evidence.version[evidence.is_off_policy])),
        "responses": len(recording.sampled),
        "processes": recording.ranks,
        "temperature": evidence.temperature if evidence.remainder <= EXACT else None,
        "packages": dict(recording.packages),
    }
    return Audit(
        parts=parts,
        expected=name,
        expected_parts={} if expected is None else expected.parts,
        unexplained=fit.unknown,
        clues=clues(evidence, search, fits[0] if fits else None, name) if fit.unknown else [],
        equivalent=_equivalent(search, fits),
        notes=[*evidence.notes, *_notes(fit.formula)],
        not_seen=unseen(evidence, search, fits),
        settings=settings,
        lacking=lacking if settings else [],
        run=run,
        formula=fit.formula,
        edges=fit.edges,
    )


def _without_formula(evidence: Evidence) -> Parts:
    """The parts that the recording shows directly."""
    parts: Parts = {**SOUND, **evidence.faults}
    sampling = evidence.sampling_temperature
    if sampling is None or evidence.remainder > EXACT or not evidence.weight.any():
        parts["temperature"] = None
    elif abs(sampling - evidence.temperature) > 2e-3:
        parts["temperature"] = f"samples at {sampling:g}, but trains at {evidence.temperature:g}"
    return parts


def _start(formula: Formula, expected: Expected | None) -> str:
    """The preset from which the settings start."""
    if expected is not None and expected.is_preset:
        return expected.name
    return "reinforce" if formula.advantage is not None and formula.advantage.baseline == "none" else "grpo"


def _equivalent(search: Search, fits: Sequence[Fit]) -> list[str]:
    """Lines for formulas that are as near to the expected one as the best, but differ from it in other parts."""
    if not fits or fits[0].unknown:
        return []
    best = search.differences(fits[0])
    lines: dict[tuple[str, ...], str] = {}
    for fit in fits[1:]:
        own, parts = search.differences(fit), fit.formula.parts()
        is_as_simple = fit.formula.has_several_averages <= fits[0].formula.has_several_averages
        if len(own) == len(best) and own != best and is_as_simple:
            instead = " and ".join(f'{name} "{parts[name]}"' for name in own if name not in best)
            replaced = " and ".join(name for name in best if name not in own)
            lines.setdefault(tuple(own), f"In place of that {replaced}, {instead} gives the same gradient.")
    return list(lines.values())


def _notes(formula: Formula) -> list[str]:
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


def write_sweep(audit: Audit, expected: Expected, file: Path) -> str | None:
    """Writes a sweep file that trains the expected formula and the audited one, or returns why there is none."""
    if not audit.differences or audit.unexplained:
        return "the audit has no explained difference to test"
    start, temperature = _start(expected.formula, expected), audit.run["temperature"]
    variants = {}
    for name, formula in (("expected", _with_rewards_of(expected.formula, audit.formula)), ("audited", audit.formula)):
        settings = translate(formula, start, temperature).settings
        variants[name] = [each for each in settings if not each.startswith("rollout.max_response_length")]  # the toy's
    if variants["expected"] == variants["audited"]:
        return "minrl has no setting for any of the differences"
    left_out = [part for part in audit.differences if part in audit.lacking]
    name = re.sub(r"\W+", "_", file.stem, flags=re.ASCII).strip("_") or "audit"
    write_atomically(file, sweep_text(name, variants, not audit.run["off_policy_updates"], left_out))
    return None


def _with_rewards_of(formula: Formula, audited: Formula) -> Formula:
    """The formula with the audited rewards and epsilon, where these do not count as a difference."""
    own, theirs = formula.advantage, audited.advantage
    if own is None or theirs is None:
        return formula
    for changes in ({"right": theirs.right, "wrong": theirs.wrong}, {"epsilon": theirs.epsilon}):
        changed = replace(own, **changes)  # type: ignore[arg-type]
        if replace(formula, advantage=changed).parts() == formula.parts():
            own = changed
    return replace(formula, advantage=own)
