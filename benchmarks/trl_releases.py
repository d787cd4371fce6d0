"""What GRPO means in eight releases of TRL, as `minrl audit` finds it: the table in docs/studies/trl_releases.md.

    python -m benchmarks.trl_releases [RELEASE ...]

It installs the releases in the cache folder. Each is audited with its defaults, with a KL term, and with the settings
under which a bug has been reported, if it has them.
"""

from __future__ import annotations

import argparse
from dataclasses import dataclass

from packaging.version import Version

from benchmarks.audited.releases import PACKAGES, Settings, recorded
from minrl.extras.audit.checks import SOUND_DESCRIPTIONS
from minrl.extras.audit.result import Audit
from minrl.extras.audit.run import audit_recording

ISSUES_URL = "https://github.com/huggingface/trl/issues"


@dataclass(frozen=True)
class ReleaseAuditCase:
    """Settings of TRL to audit.

    since: the first release with these settings. report: the number of a bug's report, which concerns `part`.
    """

    name: str
    since: str
    settings: Settings
    part: str = ""
    report: int = 0


DEFAULT, WITH_KL = ReleaseAuditCase("default", "0", {}), ReleaseAuditCase("KL", "0", {"beta": 0.1})
TWO_ITERATIONS = ReleaseAuditCase("twice", "0.16", {"beta": 0.1, "num_iterations": 2})
SEQUENCE = {"importance_sampling_level": "sequence", "loss_type": "grpo", "use_bias_correction_kl": True}
REPORTED_BUGS = (
    ReleaseAuditCase("padded prompts", "0", {}, "context", 2708),
    ReleaseAuditCase("`temperature=0.7`", "0", {"temperature": 0.7}, "temperature", 3029),
    ReleaseAuditCase("`steps_per_generation=4`", "0.18", {"steps_per_generation": 4}, "scale", 6024),
    ReleaseAuditCase("`steps_per_generation=1`", "0.18", {"steps_per_generation": 1}, "scale", 6024),
    ReleaseAuditCase("`mask_truncated_completions`", "0.17", {"mask_truncated_completions": True}, "average", 6439),
    ReleaseAuditCase(
        "sequence ratio with corrected KL", "0.26", {**TWO_ITERATIONS.settings, **SEQUENCE}, "KL loss", 6586
    ),
)


def describe_reported_bug(case: ReleaseAuditCase, audit: Audit) -> str | None:
    """What the audit shows of a reported bug; None if the release does not have it."""
    if audit.unexplained:
        return f"{case.name}: not explained ({', '.join(audit.unexplained)})"
    description = str(audit.parts[case.part])
    is_sound = {
        "scale": description == "1",
        "average": "counting" not in description,
        "KL loss": "response's ratio" not in description,
    }
    if is_sound.get(case.part, description == SOUND_DESCRIPTIONS.get(case.part)):
        return None
    return f'{case.name}: {case.part} "{description}" ([report]({ISSUES_URL}/{case.report}))'


def audit_release(release: str) -> list[str]:
    cases = [
        case for case in (DEFAULT, WITH_KL, TWO_ITERATIONS, *REPORTED_BUGS) if Version(release) >= Version(case.since)
    ]
    recordings = recorded(release, [case.settings for case in cases])
    audits = {case.name: audit_recording(recording, None) for case, recording in zip(cases, recordings, strict=True)}
    default, fullest = audits[DEFAULT.name].parts, audits.get(TWO_ITERATIONS.name, audits[WITH_KL.name]).parts
    findings = [describe_reported_bug(case, audits[case.name]) for case in cases if case.report]
    return [
        release,
        str(default["average"]),
        str(default["KL loss"]),
        str(fullest["KL loss"]),
        fullest["clip"] or "no second pass",
        "<br>".join(filter(None, findings)) or "none",
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("releases", nargs="*", metavar="RELEASE", help=f"of {', '.join(PACKAGES)}")
    releases = parser.parse_args().releases or PACKAGES
    print("| TRL | Default loss aggregation | Default KL loss | With `beta=0.1` | Clip | Reported bugs found |")
    print("|---|---|---|---|---|---|")
    for release in releases:
        print(f"| {' | '.join(audit_release(release))} |", flush=True)


if __name__ == "__main__":
    main()
