"""Shows an evaluation on a terminal of 80 columns: its settings, progress, tables, and warnings."""

import textwrap
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import torch
from rich.console import Console
from rich.console import Group as Shown
from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn
from rich.text import Text

from minrl.config.device import runs_on_gpu
from minrl.config.sampling import DEFAULT_SAMPLING, eval_sampling_options
from minrl.core.durations import format_clock
from minrl.core.guessed_verdicts import MEAN_SCORE_NOTE
from minrl.core.run_score import format_percent, format_score
from minrl.core.text_table import TextTable
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.evaluation.metrics import ALL, EvaluationMetrics
from minrl.trainer.evaluation.run import EvaluationPlan, EvaluationResult, MetricsBySubset
from minrl.trainer.evaluation.sampling import OnProgress, SamplingProgress
from minrl.trainer.evaluation.settings import sets_response_length
from minrl.trainer.models.prompts import extract_default_system_text, render_prompt_frame

LOG_INTERVAL_S = 10.0  # in a log
DASH = "-"  # for undefined values
WIDTH = 80  # columns of the narrowest terminal


def describe_evaluation_plan(plan: EvaluationPlan) -> Iterator[str]:
    """The settings of the evaluation, before anything is sampled."""
    sets = ", ".join(sorted({problem.split_set for problem in plan.problems}))
    num_problems = len(plan.problems)
    share = f"{num_problems:,}" if num_problems == plan.available else f"{num_problems:,} of {plan.available:,}"
    yield f"{plan.config.task.name} ({sets}): {share} problems x {plan.asked.k} samples, seed {plan.asked.seed}"
    sampling = eval_sampling_options(plan.config)
    if sampling != DEFAULT_SAMPLING:
        yield (
            "greedy decoding"
            if sampling.is_greedy
            else f"sampled at temperature {sampling.temperature:g}, top-p {sampling.top_p:g}"
            + (f", top-k {sampling.top_k}" if sampling.top_k else "")
        )
    longest = max(max(lengths) for lengths in plan.prompts)
    yield f"responses of at most {plan.limit:,} tokens, {plan.length_from}; prompts of at most {longest:,}"
    yield from _describe_rules(plan)
    if torch.cuda.is_available() and not runs_on_gpu(plan.config):
        yield "sampled on the CPU, though there is a GPU: add resources.gpus=1 to use it"


def _describe_rules(plan: EvaluationPlan) -> Iterator[str]:
    """One line if the models have the same episode rules, and otherwise one for each."""
    summaries, differing = plan.summarize_rules(), plan.find_differing_rules()
    if not differing:
        yield f"episodes: {_format_rules(summaries[0], differing)}"
        return
    for model, rules in zip(plan.subjects, summaries, strict=True):
        yield f"episodes of {model.name}: {_format_rules(rules, differing)}"


def _format_rules(rules: Mapping[str, Any], differing: Sequence[str]) -> str:
    """``at most 6 turns; tools: search (top_k=3)``. Minor rules appear only if they are `differing`."""
    turns = "single-turn" if rules["max_turns"] == 1 else f"at most {rules['max_turns']} turns"
    tools = f"tools: {', '.join(rules['tools'])}" if rules["tools"] else "no tools"
    params = ", ".join(f"{name}={value!r}" for name, value in rules["tool_params"].items())
    parts = [turns, f"{tools} ({params})" if params else tools]
    if rules["reply"]:
        parts.append("the task replies")
    if rules["stops"]:
        parts.append(f"stops at {', '.join(map(repr, rules['stops']))}")
    minor = ("task", "environment", "tools_from", "tool_errors", "tool_timeout_s", "max_response_length")
    parts += [f"{key}={rules[key]}" for key in minor if key in differing and rules[key] is not None]
    return "; ".join(parts)


def list_evaluation_warnings(plan: EvaluationPlan, result: EvaluationResult) -> Iterator[str]:
    """Warnings about results that may mislead, with what to write instead."""
    yield from plan.trained_on
    if reason := _find_guess_reason(result):
        yield f"{reason}: {MEAN_SCORE_NOTE}"
    yield from _system_text_warnings(plan)
    yield from dict.fromkeys(line for rules in plan.rules for line in rules.warnings)
    if differing := plan.find_differing_rules():
        yield (
            f"the models have different episode rules ({', '.join(differing)}): a difference may come from there. "
            "Settings such as evaluation.max_turns and task.tools apply to both, and so does --single-turn"
        )
    is_limit_a_setting = sets_response_length(plan.asked.overrides)  # the option would contradict it
    for model, rules, lengths, metrics in zip(plan.subjects, plan.rules, plan.prompts, result.measures, strict=True):
        limit = plan.response_limit_for(rules)
        cut_off = metrics[ALL][ALL].cut_off
        if cut_off <= 0.5:
            continue
        free_positions = None if model.positions is None else model.positions - max(lengths)
        if free_positions is not None and free_positions <= limit:
            advice = f"that is all that its {model.positions:,} positions leave, so a model that can hold more"
        else:
            option = "rollout.max_response_length=" if is_limit_a_setting else "--max-response-length "
            advice = f"write {option}{min(4 * limit, free_positions or 4 * limit)}"
        yield f"{cut_off:.0%} of the responses of {model.name} were cut off at {limit:,} tokens: {advice}"


def _find_guess_reason(result: EvaluationResult) -> str:
    return next((group.guess_reason for groups in result.groups for group in groups if group.guess_reason), "")


def _system_text_warnings(plan: EvaluationPlan) -> Iterator[str]:
    """A warning if the chat templates of two models add different instructions, which no problem shows."""
    if "tools" in plan.find_differing_rules():  # templates describe the tools there, and that has its own warning
        return
    problem = plan.problems[0]
    texts = {
        model.name: extract_default_system_text(render_prompt_frame(model.tokenizer, problem))
        for model in plan.subjects
    }
    if problem.system is None and len(set(texts.values())) > 1:
        listing = "; ".join(f"{name}: {text!r}" if text else f"{name}: none" for name, text in texts.items())
        yield (
            f"the models' chat templates add different system texts ({listing}): a difference may come from there. "
            "To give both the same text, add task.params.system='...'"
        )


@contextmanager
def show_sampling_progress(console: Console, plan: EvaluationPlan) -> Iterator[Callable[[EvaluatedModel], OnProgress]]:
    """A function that returns the progress callback for a model. It shows a bar on a terminal, and lines in a log."""
    if not console.is_terminal:
        yield lambda model: _make_progress_logger(model.name, console)
        return
    columns = (BarColumn(bar_width=20), TextColumn("{task.description}", markup=False), TimeElapsedColumn())
    with Progress(*columns, console=console, transient=True) as progress:

        def make_callback(model: EvaluatedModel) -> OnProgress:
            bar = progress.add_task("loading the model", total=len(plan.problems))
            started_at = time.monotonic()

            def show(status: SamplingProgress) -> None:
                line = format_sampling_progress(status, time.monotonic() - started_at)
                progress.update(bar, completed=status.done, description=line)

            return show

        yield make_callback


def format_sampling_progress(status: SamplingProgress, seconds: float) -> str:
    """``120/500 problems  average 41.2%  checking  0:35 left``: the progress, and an estimate of the remaining time."""
    parts = [f"{status.done:,}/{status.total:,} problems"]
    if status.accuracy is not None:
        parts.append(f"average {format_percent(status.accuracy)}")
    parts.append(status.doing)
    if 0 < status.done < status.total:
        parts.append(f"{format_clock(seconds / status.done * (status.total - status.done))} left")
    return "  ".join(parts)


def _make_progress_logger(name: str, console: Console) -> OnProgress:
    started_at = last_logged = time.monotonic()

    def log_progress(status: SamplingProgress) -> None:
        nonlocal last_logged
        now = time.monotonic()
        if now - last_logged >= LOG_INTERVAL_S:
            last_logged = now
            console.out(f"{name}: {format_sampling_progress(status, now - started_at)}")

    return log_progress


def print_evaluation_tables(console: Console, plan: EvaluationPlan, result: EvaluationResult) -> None:
    """Prints the tables of every model, and that of their difference in accuracy if there are two."""
    has_verdicts = not _find_guess_reason(result)
    build_tables = build_metric_tables if has_verdicts else _build_score_tables
    for model, metrics in zip(plan.subjects, result.measures, strict=True):
        for table in build_tables(model.name, metrics):
            console.print(table)
    if result.comparison is not None and has_verdicts:
        console.print(build_comparison_table(plan, result))


def build_metric_tables(name: str, metrics: MetricsBySubset) -> Iterator[Shown]:
    """Tables of accuracy and of the responses, and one of the pass@j curve if it does not fit into the first."""
    rows = list(_iter_labelled_rows(metrics))
    k, sizes = metrics[ALL][ALL].k, list(metrics[ALL][ALL].passed)
    inline_sizes = [j for j in sizes if j > 1] if k <= 4 else [k]
    yield _build_accuracy_table(name, rows, k, inline_sizes)
    if len(inline_sizes) < len(sizes) - 1:
        yield _build_table(
            "share of problems with a correct one among j responses",
            [f"pass@{j}" for j in sizes],
            [(label, [_format_share(row.passed[j]) for j in sizes]) for label, row in rows],
        )
    yield _build_responses_table(rows, k)


def _build_score_tables(name: str, metrics: MetricsBySubset) -> Iterator[Shown]:
    """The tables for a reward without a rule for "correct". They have nothing that rests on verdicts."""
    rows = list(_iter_labelled_rows(metrics))
    lines = [(label, [f"{row.problems:,}", format_score(row.score) or DASH]) for label, row in rows]
    yield _build_table(name, ["problems", "mean score"], lines)
    yield _build_responses_table(rows, k=1)


def _build_accuracy_table(
    name: str, rows: Sequence[tuple[str, EvaluationMetrics]], k: int, sizes: Sequence[int]
) -> Shown:
    has_majority = k > 2 and rows[0][1].majority is not None  # with two answers, the first one always wins
    has_score = rows[0][1].score is not None
    score = ["score"] if has_score else []
    columns = ["problems", f"average@{k}", "95% interval", *score, *(f"pass@{j}" for j in sizes)]
    lines = []
    for label, row in rows:
        cells = [f"{row.problems:,}", _format_share(row.average), _format_interval(row.interval)]
        if has_score:
            cells.append(DASH if row.score is None else f"{row.score:.3f}")
        cells += [_format_share(row.passed[j]) for j in sizes]
        if has_majority:
            cells.append(_format_share(row.majority))
        lines.append((label, cells))
    if has_majority:
        columns.append(f"majority@{k}")
    return _build_table(name, columns, lines)


def _build_responses_table(rows: Sequence[tuple[str, EvaluationMetrics]], k: int) -> Shown:
    """The shares of problems solved never, sometimes and always; shares of responses; and their lengths in tokens."""
    lines = []
    has_thinking = any(row.unclosed_thinking is not None for _, row in rows)
    for label, row in rows:
        problems = [_format_percent(share) for share in (row.all_wrong, row.mixed, row.all_correct)] if k > 1 else []
        responses = [_format_percent(share) for share in (row.cut_off, row.unparsable, row.timed_out)]
        if has_thinking:
            responses.append(_format_percent(row.unclosed_thinking or 0.0))
        lengths = (row.lengths.mean, row.lengths.p50, row.lengths.p90, row.lengths.max)
        lines.append((label, [*problems, *responses, *(f"{value:,.0f}" for value in lengths)]))
    groups = ["all wrong", "mixed", "all right"] if k > 1 else []
    title = "shares of problems and of responses; lengths in tokens" if k > 1 else "responses; lengths in tokens"
    shares = ["cut off", "no answer", "timed out"]
    if has_thinking:
        shares.append("unclosed thinking")
    return _build_table(title, [*groups, *shares, "mean", "p50", "p90", "max"], lines)


def build_comparison_table(plan: EvaluationPlan, result: EvaluationResult) -> Shown:
    """The first model minus the second, paired by problem."""
    assert result.comparison is not None
    first, second = (model.name for model in plan.subjects)
    lines = []
    for label, row in _iter_labelled_rows(result.comparison):
        p = _format_p_value(row.p)
        counts = [f"{number:,}" for number in (row.better, row.equal, row.worse)]
        lines.append((label, [f"{100 * row.difference:+.1f}", _format_interval(row.interval, "+"), p, *counts]))
    columns = [f"average@{plan.asked.k}", "95% interval", "p", "better", "equal", "worse"]
    return _build_table(f"{first} minus {second}, paired by problem, in points", columns, lines)


def _iter_labelled_rows[Row](by_subset: Mapping[str, Mapping[str, Row]]) -> Iterator[tuple[str, Row]]:
    """Rows for all problems, and for each set and each difficulty if there are several."""
    yield ALL, by_subset[ALL][ALL]
    for kind, prefix in (("sets", "set "), ("difficulties", "")):
        if len(by_subset[kind]) > 1:
            yield from ((f"{prefix}{name}", row) for name, row in by_subset[kind].items())


def _build_table(title: str, columns: Sequence[str], lines: Sequence[tuple[str, Sequence[str]]]) -> Shown:
    """A table without a frame, which would need too much width. Numbers are never cut, and long names wrap."""
    headings = [_wrap_heading(column, [cells[index] for _, cells in lines]) for index, column in enumerate(columns)]
    head = ["", *(heading for heading, _ in headings)]
    table = TextTable(head, [(label, *cells) for label, cells in lines], "lr").terminal()
    table.columns[0].max_width = max(12, WIDTH - sum(width + 2 for _, width in headings))
    for column in table.columns[1:]:
        column.no_wrap = True
    return Shown(Text(f"\n{title}", "italic"), table)


def _wrap_heading(heading: str, cells: Sequence[str]) -> tuple[str, int]:
    """A heading wrapped to the width of its longest word or cell, and that width."""
    width = max(map(len, (*heading.split(), *cells)))
    return "\n".join(textwrap.wrap(heading, width)), width


def _format_share(value: float | None) -> str:
    return format_percent(value) or DASH


def _format_p_value(p: float | None) -> str:
    if p is None:
        return DASH
    if p < 0.001:
        return "<0.001"
    return f"{p:.3f}"


def _format_percent(value: float) -> str:
    """A share with two digits: 54%, 5.4%, 0.54%."""
    if value == 0:
        return "0"
    if value < 0.995:
        return f"{100 * value:.2g}%"
    return "100%"


def _format_interval(bounds: tuple[float, float] | None, sign: str = "") -> str:
    """An interval of accuracies in percent, or with a `sign`, of their differences in points."""
    unit = "" if sign else "%"
    return DASH if bounds is None else f"{100 * bounds[0]:{sign}.1f} to {100 * bounds[1]:{sign}.1f}{unit}"
