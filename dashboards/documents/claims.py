"""The current verdicts on claims, in the words and units of `minrl claims`."""

from pathlib import Path
from typing import Any

from minrl.analysis.claims import brief
from minrl.analysis.claims.claims_file import list_sweep_claims_files
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import describe_gain, describe_share
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.core.commands import expand_cli_commands
from minrl.core.errors import ConfigError, did_you_mean
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot


def claims(session: DashboardSession, file: str | None = None) -> dict[str, Any]:
    """Returns answer, gain, rows, caveats, next_step, commands, untested, and files (other built-in claims).

    rows: claim, statement, verdict (yes, no or unclear), status, effect, and tests with name, effect and decides.
    untested: claim, statement and reason.

    `file` must be one of the names in `files` and not a path, because a claims file may contain code. By default the
    claims are those of the sweep, or of arXiv 2504.11343.
    """
    if file is not None and file not in list_sweep_claims_files():
        raise ConfigError(f"no claims {file!r} come with minrl{did_you_mean(file, list(list_sweep_claims_files()))}")
    snapshot = session.get_snapshot()
    verdicts = snapshot.verdicts(file)
    next_step, commands = brief.suggest_study_next_step(verdicts)

    def adapt(text: str) -> str:
        return _adapt_command_paths(text, session, snapshot)

    untested = [verdict for verdict in verdicts if verdict.status is ClaimStatus.not_tested]
    without_runs = {verdict.claim.id for verdict in untested if not any(each.withheld for each in verdict.findings)}
    caveats = brief.list_claim_caveats([verdict for verdict in verdicts if verdict.claim.id not in without_runs])
    return {
        "answer": brief.summarize_verdicts(verdicts),
        "gain": describe_gain(verdicts),
        "rows": list(map(_describe_claim, brief.select_tested_verdicts(verdicts))),
        "caveats": list(map(adapt, caveats)),
        "next_step": adapt(next_step),
        "commands": [adapt(f"`{command}`").strip("`") for command, _ in commands],
        "untested": [
            {
                "claim": verdict.claim.id,
                "statement": verdict.claim.statement,
                "reason": adapt(f"{'; '.join(verdict.missing)}{verdict.to_run and f': run {verdict.to_run}'}"),
            }
            for verdict in untested
        ],
        "files": list(list_sweep_claims_files()),
    }


def _describe_claim(verdict: ClaimVerdict) -> dict[str, Any]:
    deciding = [_describe_test(finding) for finding in verdict.findings if finding.measured]
    others = [_describe_test(finding) for finding in verdict.beside if finding.measured]
    return {
        "claim": verdict.claim.id,
        "statement": brief.format_claim_statement(verdict),
        "verdict": brief.format_yes_no_unclear(verdict),
        "status": str(verdict.status),
        "effect": brief.format_finding_effect(verdict.deciding),
        "tests": [
            *(test | {"decides": True} for test in deciding),
            *(test | {"decides": False} for test in others if test not in deciding),
        ],
    }


def _describe_test(finding: ClaimFinding) -> dict[str, Any]:
    request = finding.request
    if finding.share is not None:
        return {"name": f"{request.endpoint_words}: {describe_share(finding)}", "effect": ""}
    return {"name": f"{request.endpoint_words}: {request.pair}", "effect": brief.format_finding_effect(finding)}


def _adapt_command_paths(text: str, session: DashboardSession, snapshot: RunsSnapshot) -> str:
    """Adds the runs folder and store to the commands in `text`. An exported page names archives without folders."""
    if not session.sent:
        return expand_cli_commands(text, session.runs_dir, session.tracking_uri)
    for path in (Path(source.source) for source in snapshot.sources if source.source):
        text = text.replace(f"{path}:", f"{path.name}:")
    return text
