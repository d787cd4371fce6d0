"""The table of prices in docs/guides/paper.md, from the forecast that `minrl init` prints."""

from minrl.sweeps.file.changes import SweepChanges, apply_sweep_changes
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.estimate.totals import forecast_sweep_totals
from minrl.sweeps.planning.trials import expand_to_trials
from tools.documented.texts import format_table

STUDIES = (
    ("paper_small", "paper_small", "Qwen2.5-Math-1.5B with LoRA"),
    ("paper", "paper_24gb", "the same, with shorter responses"),
    ("paper", "paper_qwen_1_5b", "Qwen2.5-Math-1.5B"),
    ("paper", "paper_qwen_7b", "Qwen2.5-Math-7B"),
    ("paper", "paper_llama_3b", "Llama-3.2-3B-Instruct"),
)


def format_price_table() -> str:
    rows = []
    for sweep, scale, model in STUDIES:
        spec, _ = apply_sweep_changes(load_spec(find_sweep_file(sweep)), SweepChanges(scale))
        totals = forecast_sweep_totals(expand_to_trials(spec, missing=[]))
        low, high = totals.gpu_hours_range
        needs = (totals.machine, f"{low:,.0f} to {high:,.0f}", f"{totals.disk_bytes / 2**30:,.0f}")
        rows.append((f"`{sweep}`", f"`{scale}`", model, str(len(spec.seeds)), *needs))
    return format_table(("Sweep", "`--scale`", "Model", "Seeds", "GPUs of a trial", "GPU-hours", "Disk, GiB"), rows)
