"""Rounds of disturbed runs, and a table of how they ended.

    python -m tools.chaos [KIND ...] [--rounds 270] [--seed 0] [--workers 2] [--page docs/studies/reliability.md]

In each round one run is disturbed (`tools.chaos.kinds`); then the same command is given again. It must end, with the
metrics, the weights and the points in MLflow of an undisturbed run, to the same bits, and `minrl doctor` must find
nothing. `minrl doctor --fix` must repair what the command cannot notice. Only the corrupted model of a finished trial
stays as it is. A failed round's folder is kept.
Nothing is touched but what the rounds start themselves. `--page` puts the table between the marks of that page.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from itertools import count, cycle, islice
from pathlib import Path

from benchmarks.machine import detect_machine
from minrl.core.text_table import Cell, StyledText, TextTable
from tests.command import SERVER
from tools.chaos.kinds import FAULT_KINDS, can_inject_fault
from tools.chaos.rounds import FAILED, OUTCOMES, prepare_undisturbed_run, run_chaos_round

BEGIN_MARKER, END_MARKER = "<!-- make chaos writes from here -->", "<!-- to here -->"
MOUNTS_VARIABLE = "MINRL_CHAOS_MOUNTS"


def format_outcome_table(outcome_counts: Counter[tuple[str, str]], kinds: Sequence[str]) -> str:
    rows: list[list[Cell]] = []
    for kind in kinds:
        counts = [outcome_counts[kind, outcome] for outcome in OUTCOMES]
        rows.append([StyledText(FAULT_KINDS[kind].told, "markdown"), sum(counts), *counts])
    sums = [sum(outcome_counts[kind, outcome] for kind in kinds) for outcome in OUTCOMES]
    rows.append([StyledText("together", "bold"), sum(sums), *sums])
    head = [StyledText(text, "markdown") for text in ("What is done to a run", "rounds", *OUTCOMES)]
    return TextTable(head, rows, "lr").markdown()


def write_table(page: Path, text: str) -> None:
    before, _, rest = page.read_text().partition(BEGIN_MARKER)
    after = rest.partition(END_MARKER)[2]
    page.write_text(f"{before}{BEGIN_MARKER}\n\n{text}\n\n{END_MARKER}{after}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=", ".join(FAULT_KINDS))
    parser.add_argument("--rounds", type=int, default=270)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--workers", type=int, default=2)
    parser.add_argument("--page", type=Path)
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    kinds = [kind for kind in args.kinds or FAULT_KINDS if can_inject_fault(kind)]
    weighted_kinds = [kind for kind in kinds for _ in range(FAULT_KINDS[kind].weight)]
    folder = Path(tempfile.mkdtemp(prefix="minrl-chaos-"))
    prepared = {
        command: prepare_undisturbed_run(folder, command) for command in {FAULT_KINDS[kind].command for kind in kinds}
    }
    outcome_counts: Counter[tuple[str, str]] = Counter()
    round_counters = {kind: count() for kind in kinds}
    with ProcessPoolExecutor(args.workers, mp_context=SERVER) as pool:
        rounds = [
            pool.submit(
                run_chaos_round,
                prepared[FAULT_KINDS[kind].command],
                kind,
                next(round_counters[kind]),
                args.seed,
                folder,
            )
            for kind in islice(cycle(weighted_kinds), args.rounds)
        ]
        try:
            for number, future in enumerate(as_completed(rounds), 1):
                result = future.result()
                outcome_counts[result.kind, result.end] += 1
                print(
                    f"{number}/{args.rounds} {result.kind}: {result.end}, {result.seconds:.0f} s {result.why}",
                    flush=True,
                )
        except KeyboardInterrupt:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)  # `timeout` sends two
            pool.shutdown(cancel_futures=True)
    text = format_outcome_table(outcome_counts, kinds)
    print(text)
    if args.page:
        write_table(args.page, f"{detect_machine().told()}\n\n{text}")
    if any(outcome == FAILED for _, outcome in outcome_counts):
        return 1
    shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    if MOUNTS_VARIABLE not in os.environ and shutil.which("unshare"):
        allowed = subprocess.run(["unshare", "-rm", "true"], capture_output=True, check=False).returncode == 0
        if allowed:
            os.environ[MOUNTS_VARIABLE] = "1"
            os.execvp("unshare", ["unshare", "-rm", sys.executable, "-m", "tools.chaos", *sys.argv[1:]])
    sys.exit(main())
