"""A trainer of somebody else's: logs a line a step, and stops where it is told to."""

import argparse
import json
import time
from pathlib import Path

parser = argparse.ArgumentParser()
parser.add_argument("--bonus", type=float, default=0.0)
parser.add_argument("--seed", type=int, default=0)
parser.add_argument("--out", type=Path)
parser.add_argument("--end", default="")
parser.add_argument("--resume", action="store_true")
given = parser.parse_args()

log = given.out / "log.jsonl"
begun = len(log.read_text().splitlines()) if given.resume else 0
for step in range(begun, 5):
    with log.open("a") as file:
        line = {"step": step, "eval/accuracy": 0.1 * step + given.bonus + 0.01 * given.seed, "loss": 1 / (step + 1)}
        file.write(json.dumps(line) + "\n")
    print("step", step, flush=True)
    if given.end == "wait" and step == 2:
        time.sleep(600)
if given.end == "fail":
    raise SystemExit("no more data")
