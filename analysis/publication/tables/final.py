"""Creates result tables in the format of the paper's table 1, with intervals, and the paper's own table."""

from __future__ import annotations

import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.differences import reference
from minrl.analysis.figures.findings import remarks
from minrl.analysis.figures.paper import ARXIV, TABLE_1_SETS, table_1
from minrl.analysis.measures.benchmarks import find_benchmark_metrics
from minrl.analysis.measures.outcomes import find_end_accuracy_keys, find_held_out_keys
from minrl.analysis.publication.tables.benchmarks import as_text, benchmark_differences
from minrl.analysis.publication.tables.levels import final_table, has_final_base
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.runs.names import describe_run_setup, format_setup_columns, list_run_setups
from minrl.analysis.runs.replicates import has_base_model_per_seed, list_base_seeds
from minrl.analysis.runs.tuning import has_tuning_runs
from minrl.analysis.statistics.means import MIN_BASES_FOR_RECIPE
from minrl.core.escapes import for_markdown
from minrl.core.text_table import TextTable


def with_names(table: pd.DataFrame, runs: Runs) -> pd.DataFrame:
    """`final_table` with the columns model, task and heldout_problems."""
    has_final_evaluation = find_end_accuracy_keys(runs) != find_held_out_keys(runs)
    during = format_setup_columns(list_run_setups(runs), False)
    after = format_setup_columns(list_run_setups(runs), has_final_evaluation)
    before = after if has_final_base(runs) else during
    problems = [(after if cell else before)["heldout_problems"] for cell in table["point"]]
    return table.assign(**during).assign(heldout_problems=problems)


def final_markdown(runs: Runs, paper: bool = True, against: str | None = None) -> str:
    """`final_table` as GitHub-flavoured Markdown, with mean ± half of the interval.

    paper: the paper's table 1 follows, except for imported runs. against: the baseline for the stars of benchmarks.
    """
    table = final_table(runs)
    if table.empty:
        return f"# {runs.sweep}: no run was evaluated on held-out problems\n"
    against = reference(runs, against)
    is_tested = find_benchmark_metrics(runs) and not has_tuning_runs(runs)
    text = as_text(table, runs, benchmark_differences(Comparisons([runs], checks=False), against) if is_tested else {})
    lines = heading_lines(runs, "scores at the end" if is_imported(runs) else "held-out accuracy at the end")
    lines.append(TextTable(text.head, text.rows, "lr").markdown())
    lines += ["", for_markdown(text.note) if is_imported(runs) else f"Share correct. {text.note}"]
    lines += [for_markdown(f"{line}.") for line in remarks(runs, against)]
    base_seeds = list_base_seeds(runs)
    if len(base_seeds) > 1:
        generalizes = has_base_model_per_seed(runs) or len(base_seeds) >= MIN_BASES_FOR_RECIPE
        scope = "any base model trained the same way" if generalizes else "these base models"
        lines.append(f"The runs start from {len(base_seeds)} base models. The intervals apply to {scope}.")
    return "\n".join(lines) + "\n" + (f"\n{_paper_markdown()}" if paper and not is_imported(runs) else "")


def heading_lines(runs: Runs, title: str) -> list[str]:
    """The lines of Markdown above a table: its title, and the model and task of the runs."""
    lines = [f"# {runs.sweep}: {title}", ""]
    if description := describe_run_setup(runs):
        lines += [f"Runs of {description}.", ""]
    return lines


def _paper_markdown() -> str:
    """The paper's table 1 as shares. It has one run per method, so no intervals."""
    rows = [
        [row["model"], row["method"], *(f"{row[name]:.3f}" for name in TABLE_1_SETS)]
        for row in table_1().to_dict("records")
    ]
    table = TextTable(["model", "method", *TABLE_1_SETS.values()], rows, "llr")
    return f"## The paper's table 1 ({ARXIV}): average@16, one run a method\n\n{table.markdown()}\n"
