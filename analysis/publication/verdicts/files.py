"""Writes verdicts to files. HTML comes from `render_verdicts_page`; Markdown, CSV and JSON are made here."""

import json
import math
import re
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.gain import find_compared_step, list_share_sentences
from minrl.analysis.claims.joint_evidence import describe_partial_support, format_verdict_headline, list_joint_evidence
from minrl.analysis.claims.outlook import (
    FORECAST_HEADING,
    describe_claim_next_step,
    format_forecast_cell,
    list_timed_commands,
)
from minrl.analysis.claims.sentences import (
    describe_verdict,
    explain_verdict,
    format_finding_interval,
    format_finding_value,
    format_p_value,
    format_verdicts_preface,
    note_welch_and_collapses,
)
from minrl.analysis.claims.verdicts import (
    ClaimFinding,
    ClaimVerdict,
    JointInterval,
    describe_tested_runs,
    verdict_column_heading,
)
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.more_seeds import NEW_SEED_COUNTS
from minrl.analysis.compare.run_usage import describe_collapsed_runs, describe_incomplete_runs, describe_sparse_runs
from minrl.analysis.publication.verdicts.page import render_verdicts_page
from minrl.analysis.runs.setups import format_setup_columns
from minrl.analysis.statistics.means import as_float
from minrl.core.escapes import escape_markdown
from minrl.core.outputs import write_output
from minrl.core.text_table import LINE_BREAK, Cell, StyledText, TextTable, frame_to_csv

POWER_COLUMNS = {f"chance_{num_seeds}": num_seeds for num_seeds in NEW_SEED_COUNTS}  # the power of this many new seeds
HALF_WIDTH_COLUMNS = {f"half_width_{num_seeds}": num_seeds for num_seeds in NEW_SEED_COUNTS}  # of their 95% interval
VERDICT_COLUMNS = [
    "claim",
    "statement",
    "verdict",
    "sentence",
    "comparison",
    "effect",
    "low",
    "high",
    "unit",
    "n",
    "about",
    "p_corrected",
    "p_holm",
    "units_needed",
    "units_needed_at_most",
    "label",
    "shown",
    *POWER_COLUMNS,
    "seeds_advised",
    "next_step",
    "stated_difference",
    *HALF_WIDTH_COLUMNS,
]


def build_claim_tests_frame(verdicts: Sequence[ClaimVerdict]) -> pd.DataFrame:
    """One row per comparison, including those that do not decide. The columns of the claim are repeated."""
    table = pd.DataFrame([row for verdict in verdicts for row in _build_test_records(verdict)])
    # Added last, so that the other columns keep their places whichever row has them first.
    return table.join(
        pd.DataFrame(
            [
                _build_precision_columns(verdict) | _build_share_columns(finding)
                for verdict in verdicts
                for finding in (*verdict.findings, *verdict.beside)
            ]
        )
    )


def build_verdict_frame(verdicts: Sequence[ClaimVerdict]) -> pd.DataFrame:
    """One row per claim, with its deciding test. `Study.verdicts` documents the columns."""
    table = pd.DataFrame([_build_verdict_record(verdict) for verdict in verdicts], columns=VERDICT_COLUMNS)
    return table.astype(
        dict.fromkeys(("units_needed", "units_needed_at_most", "seeds_advised"), "Int64")
        | dict.fromkeys((*POWER_COLUMNS, "stated_difference", *HALF_WIDTH_COLUMNS), "float64")
    )


def _build_verdict_record(verdict: ClaimVerdict) -> dict[str, Any]:
    deciding = verdict.deciding
    low, high = deciding.interval
    return {
        "claim": verdict.claim.id,
        "statement": verdict.claim.statement,
        "verdict": str(verdict.status),
        "sentence": describe_verdict(verdict),
        "comparison": deciding.request.words,
        "effect": deciding.effect,
        "low": low,
        "high": high,
        "unit": deciding.request.measured.unit,
        "n": deciding.n,
        "about": None if deciding.measured is None else str(deciding.measured.about),
        **_p_and_sample_size_columns(verdict),
        **_build_advice_columns(verdict),
        **_build_precision_columns(verdict),
    }


def _build_advice_columns(verdict: ClaimVerdict) -> dict[str, Any]:
    """What the claim shows, and what more seeds would add."""
    outlook = verdict.outlook
    power_by_seeds = (
        {option.seeds: option.chance for option in outlook.options} if outlook and not verdict.is_interim else {}
    )
    return {
        "label": format_verdict_headline(verdict),
        "shown": " ".join(f"{evidence.text}." for evidence in list_joint_evidence(verdict)),
        **{name: power_by_seeds.get(num_seeds) for name, num_seeds in POWER_COLUMNS.items()},
        "seeds_advised": None if outlook is None else outlook.seeds,
        "next_step": describe_claim_next_step(verdict),
    }


def _build_precision_columns(verdict: ClaimVerdict) -> dict[str, float | None]:
    """The difference that the power refers to, and the half widths with new seeds, in the unit of the weakest test."""
    options = verdict.outlook.options if verdict.outlook and not verdict.is_interim else ()
    half_widths = {option.seeds: option.half_width for option in options}
    stated = options[0].difference if options else None
    return {
        "stated_difference": stated,
        **{name: half_widths.get(num_seeds) for name, num_seeds in HALF_WIDTH_COLUMNS.items()},
    }


def _build_share_columns(finding: ClaimFinding) -> dict[str, float | None]:
    """The share with its 95% interval, its threshold and its step; nothing for other tests."""
    if finding.share is None:
        return {}
    low, high = finding.share.interval()
    return {
        "share": finding.share.value,
        "share_low": low,
        "share_high": high,
        "share_above": finding.request.share,
        "share_step": find_compared_step(finding),
    }


def _build_joint_interval_columns(verdict: ClaimVerdict, finding: ClaimFinding) -> dict[str, Any]:
    """What a test shows after correction; None for tests that do not decide, and without an interval."""
    joint = verdict.joint(finding) if any(finding is other for other in verdict.findings) else JointInterval()
    values = (joint.low, joint.high, str(joint.status)) if math.isfinite(joint.high - joint.low) else (None,) * 3
    return dict(zip(("joint_low", "joint_high", "jointly"), values, strict=True))


def _seed_forecast_to_dict(verdict: ClaimVerdict) -> dict[str, Any] | None:
    outlook = verdict.outlook
    if outlook is None:
        return None
    return {
        "chances": {option.seeds: option.chance for option in outlook.options},
        "seconds": {option.seeds: option.seconds for option in outlook.options},
        "pooled": not outlook.claims,
        "claims": outlook.claims,
        "variants": outlook.variants,
        "half_widths": {option.seeds: option.half_width for option in outlook.options},
        "difference": outlook.options[0].difference,
        "comparison": outlook.test.words,
        "unit": outlook.test.measured.unit,
    }


def _p_and_sample_size_columns(verdict: ClaimVerdict) -> dict[str, Any]:
    min_units, max_units = verdict.needed or (None, None)
    return {"p_corrected": verdict.p, "p_holm": verdict.p, "units_needed": min_units, "units_needed_at_most": max_units}


def _build_test_records(verdict: ClaimVerdict) -> list[dict[str, Any]]:
    claim = verdict.claim
    shared = {
        "claim": claim.id,
        "statement": claim.statement,
        "question": claim.question,
        "verdict": str(verdict.status),
        **_p_and_sample_size_columns(verdict),
        "depends_on_diverged_runs": verdict.doubt is Doubt.failed_runs,
        "claims_in_question": verdict.family,
    }
    added = _build_advice_columns(verdict)
    rows = []
    for role, findings in (("decides", verdict.findings), ("beside", verdict.beside)):
        for finding in findings:
            row = shared | {"role": role} | _finding_to_record(finding) | _model_and_task_columns(verdict, finding)
            rows.append(row | added | _build_joint_interval_columns(verdict, finding))
    return rows


def _model_and_task_columns(verdict: ClaimVerdict, finding: ClaimFinding) -> dict[str, str]:
    return format_setup_columns(verdict.kinds, final=finding.request.endpoint.startswith(("final", "averaged")))


def _finding_to_record(finding: ClaimFinding) -> dict[str, Any]:
    comparison, measured = finding.request, finding.measured
    low, high = finding.interval
    record = {
        "comparison": comparison.words,
        "endpoint": comparison.endpoint,
        "budget": str(comparison.budget),
        "unit": comparison.measured.unit,
        "test": str(comparison.test),
        "relevant": comparison.relevant,
        "shown_by_the_papers_picture": comparison.picture,
        "alone": str(finding.status),
        "effect": finding.effect,
        "low": low,
        "high": high,
        "n": finding.n,
        "by_base": json.dumps(_get_effects_by_base_model(finding)),
        "left_out": "; ".join(finding.pairs.lost),
        "over_few_steps": "; ".join(describe_sparse_runs(finding.pairs.accounts)),
        "not_complete": "; ".join(describe_incomplete_runs(finding.pairs.accounts)),
        "missing": finding.pairs.missing,
    }
    if measured is None:
        return record
    evidence, spread = measured.evidence, measured.heterogeneity
    shares = {} if finding.width is None else finding.width.parts.shares  # of the interval's variance, by source
    return record | {
        "about": str(measured.about),
        "method": str(finding.pairs.method),
        "collapsed": "; ".join(describe_collapsed_runs(finding.pairs.accounts)),
        "independent_units": measured.estimate.n,
        "sd": as_float(measured.estimate.sd) if measured.estimate.df else None,
        "p": as_float(evidence.holds),
        "p_two_sided": finding.p_two_sided,
        "p_opposite": as_float(evidence.fails),
        "p_negligible": as_float(evidence.negligible),
        "sd_between_bases": None if spread is None else spread.sd,
        "p_of_equal_bases": None if spread is None else spread.p,
        **{f"variance_from_{name}": shares.get(name) for name in ("responses", "problems", "training", "bases")},
    }


def _get_effects_by_base_model(finding: ClaimFinding) -> dict[str, float]:
    return finding.pairs.by_base if finding.pairs.weights else {}


def verdicts_to_json(verdicts: Sequence[ClaimVerdict]) -> str:
    """All verdicts with all their numbers, as JSON. Numbers that are not finite become null."""
    return (
        json.dumps(
            [_replace_non_finite(_verdict_to_dict(verdict)) for verdict in verdicts], indent=1, ensure_ascii=False
        )
        + "\n"
    )


def _verdict_to_dict(verdict: ClaimVerdict) -> dict[str, Any]:
    claim = {key: value for key, value in asdict(verdict.claim).items() if key not in ("tests", "beside")}
    pairs = verdict.deciding.pairs
    units = [{"base": base, "seed": seed} for base, seed in zip(pairs.bases, pairs.seeds, strict=True)]
    return (
        claim
        | _p_and_sample_size_columns(verdict)
        | _build_advice_columns(verdict)
        | _build_precision_columns(verdict)
        | {
            "verdict": str(verdict.status),
            "sentence": describe_verdict(verdict),
            "outlook": _seed_forecast_to_dict(verdict),
            "commands": [command for command, _ in list_timed_commands(verdict)],
            "confirms": verdict.confirms,
            "by_value": {
                axis: {value: str(status) for value, status in statuses.items()}
                for axis, statuses in verdict.by_value.items()
            },
            "at_other_budgets": {str(budget): str(status) for budget, status in verdict.budgets.items()},
            "diverged": {role: {"runs": n, "diverged": k} for role, (k, n) in verdict.diverged.items()},
            "stopped": {role: {"runs": n, "stopped": k} for role, (k, n) in verdict.stopped.items()},
            "depends_on": verdict.doubt,
            "sweeps": list(verdict.sweeps),
            "tuned": list(verdict.tuned),
            **_model_and_task_columns(verdict, verdict.deciding),
            "units": units,
            "tests": [
                _finding_to_detailed_dict(finding) | _build_joint_interval_columns(verdict, finding)
                for finding in verdict.findings
            ],
            "beside": [_finding_to_detailed_dict(finding) for finding in verdict.beside],
            "gain": [_finding_to_detailed_dict(finding) for finding in verdict.gain],
        }
    )


def _finding_to_detailed_dict(finding: ClaimFinding) -> dict[str, Any]:
    pairs = finding.pairs
    units = [
        {"base": base, "seed": seed, "difference": float(value)}
        for base, seed, value in zip(pairs.bases, pairs.seeds, pairs.values, strict=True)
        if pairs.weights  # runs without pairs have no differences of their own
    ]
    conditions = [
        {"name": condition.name, "state": str(condition.state), "reason": str(condition) or None}
        for condition in pairs.conditions
    ]
    added = {"by_base": _get_effects_by_base_model(finding), "units": units, "conditions": conditions}
    return _finding_to_record(finding) | added | _build_share_columns(finding)


def _replace_non_finite(value: Any) -> Any:
    if isinstance(value, dict):
        return {str(key): _replace_non_finite(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_replace_non_finite(item) for item in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value


def write_verdict_files(verdicts: Sequence[ClaimVerdict], title: str, folder: Path) -> list[Path]:
    """Writes claims.html (with this title), claims.md, claims.csv and claims.json, and returns their paths."""
    folder.mkdir(parents=True, exist_ok=True)
    contents = {
        "html": render_verdicts_page(verdicts, title),
        "md": render_verdicts_markdown(verdicts),
        "csv": frame_to_csv(build_claim_tests_frame(verdicts)),
        "json": verdicts_to_json(verdicts),
    }
    paths = [folder / f"claims.{extension}" for extension in contents]
    for path, content in zip(paths, contents.values(), strict=True):
        write_output(path, content.encode())
    return paths


def render_verdicts_markdown(verdicts: Sequence[ClaimVerdict]) -> str:
    """The models and tasks of the runs, one row per claim with all of its tests, then what undecided claims show."""
    description = describe_tested_runs(verdicts)
    introduction = filter(None, (description and f"Runs of {description}.", format_verdicts_preface(verdicts)))
    head = [
        "#",
        "Claim",
        verdict_column_heading(verdicts).capitalize(),
        "Test: difference (95% interval)",
        "Corrected p",
    ]
    table = TextTable([*head, FORECAST_HEADING.capitalize()], list(map(_format_verdict_row, verdicts)))
    undecided = [
        f"- Claim {verdict.claim.id}: {_sentence_to_markdown(explain_verdict(verdict))}"
        for verdict in verdicts
        if verdict.status is ClaimStatus.undecided
    ]
    return "\n\n".join(filter(None, [*introduction, table.markdown(), "\n".join(undecided)])) + "\n"


def _sentence_to_markdown(text: str) -> str:
    """A sentence as Markdown, with commands as code."""
    parts = re.split("(`minrl [^`\n]+`[.,]?)", text)
    return " ".join(filter(None, (part if index % 2 else escape_markdown(part) for index, part in enumerate(parts))))


def style_commands_as_code(text: str) -> Cell:
    """A sentence for the cell of a table, with commands as code."""
    parts = re.split("`(minrl [^`\n]+)`", text)
    return tuple(StyledText(part, "code") if index % 2 else part for index, part in enumerate(parts))


def _format_verdict_row(verdict: ClaimVerdict) -> list[Cell]:
    lines = [_format_test_result(finding) for finding in verdict.findings if finding.n]
    lines += list_share_sentences(verdict)
    lines += [note for note in (verdict.marks, *note_welch_and_collapses(verdict)) if lines and note]
    tests: list[str | StyledText] = [part for line in lines for part in (LINE_BREAK, line)][1:]
    label = (StyledText(verdict.label, "bold"), f", {done}" if (done := describe_partial_support(verdict)) else "")
    return [
        verdict.claim.id,
        verdict.claim.statement,
        label,
        tuple(tests) or "-",
        format_p_value(verdict.p),
        format_forecast_cell(verdict),
    ]


def _format_test_result(finding: ClaimFinding) -> str:
    return (
        f"{finding.request.words}: {format_finding_value(finding.effect, finding, signed=True)} "
        f"({format_finding_interval(finding)})"
    )
