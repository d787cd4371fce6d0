"""A small deterministic trainer with checkpoints, as `python trainer.py SEED FOLDER`. It resumes by itself."""

import json
import random
import signal
import sys
import time
from pathlib import Path

seed, folder = int(sys.argv[1]), Path(sys.argv[2])
checkpoint = folder / "model.json"
state = json.loads(checkpoint.read_text()) if checkpoint.exists() else {"step": 0, "weight": 0.1}
asked = []
signal.signal(signal.SIGTERM, lambda *_: asked.append(True))


def save() -> None:
    (folder / "half").write_text(json.dumps(state))
    (folder / "half").rename(checkpoint)


while state["step"] < 12:
    step = state["step"] + 1
    state = {"step": step, "weight": state["weight"] + random.Random(f"{seed} {step}").uniform(0, 0.05)}
    time.sleep(0.15)
    with open(folder / "log.jsonl", "a") as log:
        log.write(json.dumps({"step": 1000 * step, "eval_accuracy": state["weight"]}) + "\n")
    if step % 4 == 0 or asked:
        save()
    if asked:
        sys.exit(143)
