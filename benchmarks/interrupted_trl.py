"""Interrupts and kills a sweep of TRL under torchrun, and checks its processes, curves and evaluations.

    pip install trl lm-eval
    python -m benchmarks.interrupted_trl [--folder DIR]

Two variants and three seeds train a tiny model with `sweeps/specs/trl_train.py`, each with two processes on the CPU.
lm-evaluation-harness then evaluates each final model on problems from a local file. Exits with 1 if a check fails.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from itertools import product
from pathlib import Path
from typing import Any

import psutil
import torch
import yaml
from tokenizers import Regex, Tokenizer, decoders, models, pre_tokenizers
from transformers import LlamaConfig, LlamaForCausalLM, PreTrainedTokenizerFast

from minrl.core import keys
from minrl.core.text_table import Cell, TextTable
from minrl.sweeps.file.spec import SPECS_DIR
from minrl.trainer.records.directory import LifecycleState, TrialRecord
from minrl.trainer.records.reevaluation import read_final_metrics

STEPS, PROBLEMS = 40, 8
EXIT_TIMEOUT_S = 90  # after SIGKILL, Ray's agents need a minute to end
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGKILL)
INTERRUPT_STEPS = range(12, 30)  # after a checkpoint, and well before the end
MARKER_VARIABLE = "INTERRUPTED_TRL"  # a variable that all processes of the sweep inherit
CURVES = {
    "loss": "loss",
    "reward": keys.REWARD_MEAN,
    "entropy": keys.ROLLOUT_ENTROPY,
    "grad_norm": keys.ACTOR_GRAD_NORM,
    "eval_rewards/accuracy_reward/mean": keys.val_key(keys.VAL_ALL, keys.average_at(1)),
}
TRAIN = (
    "python -m torch.distributed.run --nproc_per_node 2 trl_train.py --model tiny --learning_rate 1e-3 "
    f"--steps {STEPS} --scale_rewards {{scale_rewards}} --seed {{seed}} --output_dir {{dir}}"
)
SWEEP = {
    "name": "interrupted",
    "command": TRAIN,
    "resume": TRAIN,
    "evaluate": "python -m lm_eval --model hf --model_args pretrained={dir}/final --device cpu --include_path tasks "
    "--tasks sums --output_path {results} --log_samples",
    "metrics": {"jsonl": "log.jsonl"},
    "variants": {"grpo": {"scale_rewards": "group"}, "no_std": {"scale_rewards": "none"}},
    "seeds": [0, 1, 2],
    "resources": {"gpus": 0},
}
TASK = {
    "task": "sums",
    "dataset_path": "json",
    "dataset_kwargs": {"data_files": {"test": "sums.jsonl"}},
    "test_split": "test",
    "output_type": "generate_until",
    "doc_to_text": "Sum: {{a}} + {{b}} =",
    "doc_to_target": "{{a + b}}",
    "generation_kwargs": {"until": ["."], "max_gen_toks": 5},
    "metric_list": [{"metric": "exact_match", "regexes_to_ignore": [" "]}],
}


def write_model(folder: Path) -> None:
    """Saves a character model, trained on sums just long enough that some of its answers are right."""
    characters = Tokenizer(
        models.WordLevel({token: i for i, token in enumerate(["<end>", *"0123456789Sum:+= .\n"])}, "<end>")
    )
    characters.pre_tokenizer = pre_tokenizers.Split(Regex(r"[\s\S]"), "isolated")
    characters.decoder = decoders.Fuse()
    tokenizer = PreTrainedTokenizerFast(tokenizer_object=characters, eos_token="<end>", pad_token="<end>")
    torch.manual_seed(0)
    sizes = {"hidden_size": 32, "intermediate_size": 64, "num_hidden_layers": 2, "num_attention_heads": 2}
    model = LlamaForCausalLM(LlamaConfig(vocab_size=len(tokenizer), bos_token_id=None, eos_token_id=0, **sizes))
    texts = [f"Sum: {a} + {b} = {a + b}." for a, b in product(range(1, 21), repeat=2)]
    tokens = tokenizer(texts, padding=True, return_tensors="pt")["input_ids"]
    optimizer = torch.optim.Adam(model.parameters(), 5e-3)
    for _ in range(400):
        batch = tokens[torch.randint(len(tokens), (64,))]
        model(batch, labels=batch).loss.backward()
        optimizer.step()
        optimizer.zero_grad()
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)


def write_sweep_inputs(folder: Path) -> None:
    (folder / "tasks").mkdir(parents=True)
    (folder / "tasks" / "sums.yaml").write_text(yaml.safe_dump(TASK))
    (folder / "sums.jsonl").write_text("".join(json.dumps({"a": 2 * i + 3, "b": 12}) + "\n" for i in range(PROBLEMS)))
    (folder / "sweep.yaml").write_text(yaml.safe_dump(SWEEP))
    shutil.copy(SPECS_DIR / "trl_train.py", folder)
    write_model(folder / "tiny")


def read_trainer_log(trial: Path) -> list[dict[str, Any]]:
    """The complete lines that the trainer has logged, over all attempts."""
    file = trial / "output" / "log.jsonl"
    return [json.loads(line) for line in file.read_text().split("\n")[:-1]] if file.exists() else []


def list_trial_folders(folder: Path) -> list[Path]:
    return sorted(output.parent for output in folder.glob("runs/interrupted/*/output"))


def list_surviving_processes(folder: Path, known: list[psutil.Process]) -> list[psutil.Process]:
    """The sweep's processes that are alive. Ray overwrites the environment of some, so these must be `known`."""
    return [
        process
        for process in psutil.process_iter(["environ", "status"])
        if process.info["status"] != psutil.STATUS_ZOMBIE
        and (process in known or (process.info["environ"] or {}).get(MARKER_VARIABLE) == str(folder))
    ]


def run_and_interrupt_sweep(
    folder: Path, stop: signal.Signals | None, disturbed: set[Path], rows: list[list[Cell]]
) -> bool:
    """Runs `minrl sweep`, and sends it `stop` while a trial trains that is not yet `disturbed`. Adds a row."""
    variables = {
        MARKER_VARIABLE: str(folder),
        "GLOO_SOCKET_IFNAME": "lo",
        "HF_HUB_OFFLINE": "1",
        "OMP_NUM_THREADS": "1",
    }
    command = [sys.executable, "-m", "minrl", "sweep", "sweep.yaml", "--allow-command", "--concurrency", "1"]
    known: list[psutil.Process] = []
    interrupted_at, signal_time = "", 0.0
    with (folder / "sweep.log").open("a") as log:
        process = subprocess.Popen(command, cwd=folder, env=os.environ | variables, stdout=log, stderr=log)
    while process.poll() is None:
        time.sleep(0.1)
        if signal_time:
            continue
        for trial in set(list_trial_folders(folder)) - disturbed:
            if (lines := read_trainer_log(trial)) and lines[-1]["step"] in INTERRUPT_STEPS:
                known += psutil.Process(process.pid).children(recursive=True)
                if stop is not None:
                    process.send_signal(stop)
                    disturbed.add(trial)
                    interrupted_at = f"{trial.name}, step {lines[-1]['step']}"
                    signal_time = time.monotonic()
    ended = time.monotonic()
    while (alive := list_surviving_processes(folder, known)) and time.monotonic() < ended + EXIT_TIMEOUT_S:
        time.sleep(0.2)
    seconds = f"{time.monotonic() - (signal_time or ended):.0f}"
    rows.append([stop.name if stop else "none", interrupted_at, process.returncode, len(alive), seconds])
    if stop is None:
        expected = 0
    elif stop is signal.SIGKILL:
        expected = -stop
    else:
        expected = 128 + stop
    return process.returncode == expected and not alive


def check_recorded_trial(trial: Path, rows: list[list[Cell]]) -> bool:
    """Compares what minrl has recorded with the files of TRL and of lm-evaluation-harness. Adds a row."""
    record, lines = TrialRecord(trial), read_trainer_log(trial)
    status = record.status()
    recorded = {line.step: line.metrics for line in record.metric_lines()}
    theirs = {(line["step"], name): line[key] for line in lines for key, name in CURVES.items() if key in line}
    ours = {
        (step, name): metrics[name] for step, metrics in recorded.items() for name in CURVES.values() if name in metrics
    }
    trained = [line["step"] for line in lines if "loss" in line]
    scores = [
        json.loads(file.read_text())["results"]["sums"]["exact_match,none"] for file in trial.rglob("results_*.json")
    ]
    finals = [
        value
        for key, value in read_final_metrics(record).items()
        if key == keys.final_key(keys.VAL_ALL, keys.average_at(1))
    ]
    state = status.state if status else None
    equal = sum(ours.get(point) == value for point, value in theirs.items())
    row = (trial.name, state and state.value, len(trained) - STEPS, f"{equal} of {len(theirs)}", scores, finals)
    rows.append(list(map(str, row)))
    is_complete = state is LifecycleState.done and set(trained) == set(range(1, STEPS + 1))
    return is_complete and ours == theirs and len(scores) == 1 and finals == scores


def run_interruption_checks(folder: Path) -> bool:
    write_sweep_inputs(folder)
    disturbed: set[Path] = set()
    rows: list[list[Cell]] = []
    passed = [run_and_interrupt_sweep(folder, stop, disturbed, rows) for stop in (*SIGNALS, None)]
    print(TextTable(["Signal", "Sent at", "Exit code", "Processes left", "Seconds until all ended"], rows).markdown())
    rows = []
    checked = [check_recorded_trial(trial, rows) for trial in list_trial_folders(folder)]
    head = ["Trial", "State", "Steps trained again", "Equal values", "lm-eval", "minrl"]
    print(f"\n{TextTable(head, rows).markdown()}")
    return all(passed) and checked == [True] * 6


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--folder", type=Path, help="a new folder that keeps the runs and logs")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        passed = run_interruption_checks((args.folder or Path(temporary)).resolve())
    sys.exit(0 if passed else "a check failed: see the tables, and keep the logs with --folder")


if __name__ == "__main__":
    main()
