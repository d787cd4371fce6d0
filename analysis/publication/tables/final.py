"""Creates result tables in the format of the paper's table 1, with intervals, and the paper's own table."""

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.findings import list_comparison_notes
from minrl.analysis.figures.paper import ARXIV, TABLE_1_SETS, read_paper_table_1
from minrl.analysis.measures.benchmarks import find_benchmark_metrics
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.measures.number_format import format_share_in_points
from minrl.analysis.measures.outcomes import find_end_accuracy_keys, find_held_out_keys
from minrl.analysis.publication.tables.benchmarks import compute_benchmark_differences, format_score_table
from minrl.analysis.publication.tables.final_scores import compute_final_scores, has_final_base_evaluation
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import has_base_model_per_seed, list_base_seeds
from minrl.analysis.runs.setups import describe_run_setup, format_setup_columns, list_run_setups
from minrl.analysis.runs.tuning import has_tuning_runs
from minrl.analysis.statistics.means import MIN_BASES_FOR_RECIPE
from minrl.core.escapes import escape_markdown
from minrl.core.text_table import TextTable


def add_model_and_task_columns(table: pd.DataFrame, runs: Runs) -> pd.DataFrame:
    """`compute_final_scores` with the columns model, task and heldout_problems."""
    has_final_evaluation = find_end_accuracy_keys(runs) != find_held_out_keys(runs)
    during = format_setup_columns(list_run_setups(runs), False)
    after = format_setup_columns(list_run_setups(runs), has_final_evaluation)
    before = after if has_final_base_evaluation(runs) else during
    problems = [(after if cell else before)["heldout_problems"] for cell in table["point"]]
    return table.assign(**during).assign(heldout_problems=problems)


def render_final_scores_markdown(runs: Runs, against: str | None = None) -> str:
    """`compute_final_scores` as GitHub-flavoured Markdown, with mean ± half of the interval.

    The paper's table 1 follows, for minrl's trainer. against: the baseline for the stars of benchmarks.
    """
    table = compute_final_scores(runs)
    if table.empty:
        return f"# {runs.sweep}: no run was evaluated on held-out problems\n"
    against = choose_baseline(runs, against)
    is_tested = find_benchmark_metrics(runs) and not has_tuning_runs(runs)
    text = format_score_table(
        table,
        runs,
        compute_benchmark_differences(Comparisons([runs], checks=False).at_all_values(), against) if is_tested else {},
    )
    measure = choose_runs_measure(runs)
    lines = format_markdown_header(runs, measure.name if runs.has_standard_metrics else "scores at the end")
    lines.append(TextTable(text.head, text.rows, "lr").markdown())
    lines += ["", escape_markdown(text.note)]
    lines += [escape_markdown(f"{line}.") for line in list_comparison_notes(runs, against)]
    base_seeds = list_base_seeds(runs)
    if len(base_seeds) > 1:
        generalizes = has_base_model_per_seed(runs) or len(base_seeds) >= MIN_BASES_FOR_RECIPE
        scope = "any base model trained the same way" if generalizes else "these base models"
        lines.append(f"The runs start from {len(base_seeds)} base models. The intervals apply to {scope}.")
    has_paper_table = measure.is_share and runs.has_standard_metrics
    return "\n".join(lines) + "\n" + (f"\n{_render_paper_table_1()}" if has_paper_table else "")


def format_markdown_header(runs: Runs, title: str) -> list[str]:
    """The lines of Markdown above a table: its title, and the model and task of the runs."""
    lines = [f"# {runs.sweep}: {title}", ""]
    if description := describe_run_setup(runs):
        lines += [f"Runs of {description}.", ""]
    return lines


def _render_paper_table_1() -> str:
    """The paper's table 1 in percent. It has one run per method, so no intervals."""
    rows = [
        [row["model"], row["method"], *(format_share_in_points(row[name]) for name in TABLE_1_SETS)]
        for row in read_paper_table_1().to_dict("records")
    ]
    table = TextTable(["model", "method", *TABLE_1_SETS.values()], rows, "llr")
    return f"## The paper's table 1 ({ARXIV}): average@16 in percent, one run a method\n\n{table.markdown()}\n"
