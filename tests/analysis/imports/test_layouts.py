"""An ordinary layout gives the right numbers without an option, and an unclear one gives no verdict.

The layouts follow public repositories.
"""

import json
from pathlib import Path

import pandas as pd
import pytest

from minrl import ConfigError, open_study
from minrl.analysis.imports.read_files import write_detected_study_file
from minrl.analysis.runs.read_options import ReadOptions
from tests.analysis.imports.reading import read_and_describe

# Accuracies on 20 problems. Curves rise to them at step 40, and stay there.
RIGHT = {"grpo": (10, 11, 9), "dapo": (14, 12, 13)}
RUNS = [(variant, seed, right / 20) for variant, each in RIGHT.items() for seed, right in enumerate(each)]
FIRST = [(variant, value) for variant, seed, value in RUNS if seed == 0]
PAIRED, SINGLE = (0.15, 3), (0.2, 1)  # dapo minus grpo, and the number of pairs
STEPS = (10, 20, 30, 40)


def lines(rows) -> str:
    return "".join(json.dumps(row) + "\n" for row in rows)


def csv(rows) -> str:
    return pd.DataFrame(rows).to_csv(index=False)


def curve(value: float, key: str = "accuracy", step: str = "step", **more):
    return [{step: at, key: value * at / 40, **more} for at in STEPS]


def problems(value: float, **more):
    return [{"question": f"{n} + 1?", "answer": str(n + 1), "correct": n < 20 * value, **more} for n in range(20)]


def state(value: float):
    return {"global_step": 40, "log_history": curve(value, "eval_rewards/accuracy_reward/mean")}


def write(folder: Path, files) -> Path:
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return folder


WITH_SEEDS = {
    "a table in each folder": {f"{v}_seed{s}/metrics.csv": csv(curve(x)) for v, s, x in RUNS},
    "a folder for each seed": {f"{v}/seed_{s}/log.jsonl": lines(curve(x)) for v, s, x in RUNS},
    "the seed above the variant": {f"seed{s}/{v}.json": {"accuracy": x, "n": 20} for v, s, x in RUNS},
    "the same small numbers": {f"{v}_{s}.jsonl": lines(curve(x)) for v, s, x in RUNS},
    "numbered repeats": {f"{v}/run{s + 1}/results.json": {"accuracy": x} for v, s, x in RUNS},
    "start times in the names": {f"{v}-s{s}_2026010{s + 1}_1200/m.jsonl": lines(curve(x)) for v, s, x in RUNS},
    "invented names, with settings": {
        name: content
        for n, (v, s, x) in enumerate(RUNS)
        for name, content in {
            f"{'abcdef'[n]}-sea/config.json": {"algorithm": v, "seed": s},
            f"{'abcdef'[n]}-sea/metrics.jsonl": lines(curve(x)),
        }.items()
    },
    "an object for each run": {f"eval_{v}_seed{s}.json": {"metrics": {"accuracy": x}} for v, s, x in RUNS},
    "an object for each checkpoint": {
        f"{v}-s{s}/checkpoint-{row['step']}/eval.json": {"accuracy": row["accuracy"]}
        for v, s, x in RUNS
        for row in curve(x)
    },
    "a line for each problem": {f"{v}_seed{s}.jsonl": lines(problems(x)) for v, s, x in RUNS},
    "several lines for some problems": {
        f"{v}_seed{s}.jsonl": lines(problems(x) + problems(x)[:5] * 3) for v, s, x in RUNS
    },
    "a list of verdicts for each problem": {
        f"{v}_seed{s}.json": [row | {"correct": [row["correct"]] * 2} for row in problems(x)] for v, s, x in RUNS
    },
    "a list of responses for each problem": {
        f"{v}_seed{s}.json": [
            {"question": row["question"], "samples": [{"correct": row["correct"]}] * 2} for row in problems(x)
        ]
        for v, s, x in RUNS
    },
    "one table of all problems": {"all.csv": csv(row for v, s, x in RUNS for row in problems(x, model=v, seed=s))},
    "counts for each problem": {
        f"{v}-s{s}.csv": csv({"problem_id": n, "n_samples": 20, "n_correct": round(20 * x)} for n in range(25))
        for v, s, x in RUNS
    },
    "training and evaluation lines": {
        f"{v}-s{s}.jsonl": lines(curve(1 - x, type="train") + curve(x, type="eval")) for v, s, x in RUNS
    },
    "training and evaluation files": {
        f"{v}-s{s}/{split}.csv": csv(curve(x if split == "val" else 1 - x))
        for v, s, x in RUNS
        for split in ("train", "val")
    },
    "logs here, evaluations there": {
        name: content
        for v, s, x in RUNS
        for name, content in {
            f"logs/qwen_{v}_seed{s}.csv": csv(curve(1 - x)),
            f"evals/{v}-s{s}.json": {"accuracy": x},
        }.items()
    },
    "a summary next to the runs": {
        "summary.csv": "method,accuracy\ngrpo,0.5\ndapo,0.65\n",
        **{f"{v}-s{s}.jsonl": lines(curve(x)) for v, s, x in RUNS},
    },
    "final scores next to their curves": {
        "final.csv": csv({"variant": v, "seed": s, "accuracy": x} for v, s, x in RUNS),
        "long.csv": csv(row for v, s, x in RUNS for row in curve(x, variant=v, seed=s)),
    },
    "objects by variant and seed": {
        "results.json": {
            v: {f"seed_{s}": {"accuracy": n / 20} for s, n in enumerate(each)} for v, each in RIGHT.items()
        }
    },
    "lists with their seeds": {
        "results.json": {v: {"seeds": [0, 1, 2], "accuracy": [n / 20 for n in each]} for v, each in RIGHT.items()}
    },
    "runs with their histories": {"all.json": [{"method": v, "seed": s, "history": curve(x)} for v, s, x in RUNS]},
    "one seed for all evaluations": {f"{v}_seed{s}.json": {"seed": 42, "accuracy": x} for v, s, x in RUNS},
    "a total without a seed": {
        "t.csv": csv([*({"variant": v, "seed": s, "acc": x} for v, s, x in RUNS), {"variant": "Total", "acc": 3.45}])
    },
    "repeats in a column": {"t.csv": csv({"method": v, "trial": s, "accuracy": x} for v, s, x in RUNS)},
    "names in a column": {"t.csv": csv({"model": f"{v}_seed{s}", "accuracy": x} for v, s, x in RUNS)},
    "a row of means": {
        "t.csv": csv(
            [
                *({"variant": v, "seed": s, "accuracy": x} for v, s, x in RUNS),
                {"variant": "grpo", "seed": "mean", "accuracy": 9},
            ]
        )
    },
    "a counter that starts again in each epoch": {
        f"{v}-s{s}.csv": csv({"epoch": n // 4, "step": n % 4 + 1, "accuracy": x * (n >= 8)} for n in range(12))
        for v, s, x in RUNS
    },
    "a header that a resume repeats": {f"{v}-s{s}.csv": csv(curve(0.1)) + csv(curve(x)[1:]) for v, s, x in RUNS},
    "ids after the seed": {f"{v}-seed{s}-a8{v[0]}{s}k2.jsonl": lines(curve(x)) for v, s, x in RUNS},
    "usual seeds as keys": {
        "r.json": {
            v: {s: {"acc": n / 20} for s, n in zip(("42", "123", "456"), each, strict=True)}
            for v, each in RIGHT.items()
        }
    },
    "a flag for evaluation rows": {
        f"{v}-s{s}.csv": csv(curve(1 - x, is_eval=0) + curve(x, is_eval=1)) for v, s, x in RUNS
    },
    "runs that stopped at their best step": {
        "t.csv": csv(
            {"variant": v, "seed": s, "steps": 100 + 40 * s + len(v) + ord(v[0]), "acc": x} for v, s, x in RUNS
        )
    },
    "a resumed log": {f"{v}-s{s}.jsonl": lines(curve(0.1) + curve(x)[1:]) for v, s, x in RUNS},
    "a log that continues in another file": {
        f"{v}-s{s}_2026010{n + 1}_1200.jsonl": lines(curve(x)[2 * n : 2 * n + 2]) for v, s, x in RUNS for n in (0, 1)
    },
    "several lines for a step": {
        f"{v}-s{s}.jsonl": lines(row | {"accuracy": row["accuracy"] + d} for row in curve(x) for d in (-0.1, 0.1))
        for v, s, x in RUNS
    },
    "runs of unequal length": {
        f"{v}-s{s}.jsonl": lines(curve(x) + [{"step": 80, "accuracy": 1}] * (v == "grpo")) for v, s, x in RUNS
    },
    "final evaluations after unequal lengths": {
        name: content
        for v, s, x in RUNS
        for name, content in {
            f"{v}-s{s}/log.csv": csv(curve(x, "reward") + [{"step": 80, "reward": 1}] * (v == "grpo")),
            f"{v}-s{s}/eval.json": {"accuracy": x},
        }.items()
    },
}
ONE_RUN_EACH = {
    "TRL's folders": {f"{v}/checkpoint-40/trainer_state.json": state(x) for v, x in FIRST},
    "copied states of TRL": {f"{v}_trainer_state.json": state(x) for v, x in FIRST},
    "other seeds": {f"{v}_seed{n + 41}.jsonl": lines(curve(x)) for n, (v, x) in enumerate(FIRST)},
    "nested lines": {
        f"{v}_metrics.jsonl": lines({"step": at, "metrics": {"eval/acc": x}} for at in STEPS) for v, x in FIRST
    },
    "lists in an object": {f"{v}/history.json": {"steps": STEPS, "val_acc": [0, 0, 0, x]} for v, x in FIRST},
    "a list without steps": {f"{v}/history.json": {"val_acc": [0, 0, 0, x]} for v, x in FIRST},
    "an object by step": {f"{v}.json": {f"step_{at}": {"accuracy": x * at / 40} for at in STEPS} for v, x in FIRST},
    "an object by variant": {"results.json": {"n": 20, "results": {v: {"accuracy": x} for v, x in FIRST}}},
    "keys with the variant": {"comparison.json": {f"{v}_accuracy": x for v, x in FIRST} | {"delta": 0.2}},
    "a column for each variant": {
        "t.csv": csv({"step": at} | {f"{v}_acc": x * at / 40 for v, x in FIRST} for at in STEPS)
    },
    "a row for each metric": {"t.csv": "Metric,grpo,dapo\nAccuracy,0.5,0.7\nLength,200,300\n"},
    "a row for each value": {
        "t.csv": csv(
            {"run_name": v, "metric": "eval/acc", "step": at, "value": x * at / 40} for v, x in FIRST for at in STEPS
        )
    },
    "checkpoints in names": {
        "t.csv": csv({"label": f"{v}_s{at}", "step": at, "acc": x * at / 40} for v, x in FIRST for at in STEPS)
    },
    "numbered checkpoints": {f"{v}_{at}/results.json": {"acc": x * at / 40} for v, x in FIRST for at in STEPS},
    "a final checkpoint": {
        f"{v}/{name}.json": {"acc": x * n / 3}
        for v, x in FIRST
        for n, name in enumerate(("step_10", "step_20", "final"), 1)
    },
    "Markdown": {"README.md": "| Method | Accuracy |\n|:--|--:|\n| grpo | 50.0% ± 1 |\n| **dapo** | **70%** (+20) |\n"},
    "printed steps": {
        f"{v}.log": "loading: 3\n" + "".join(f"step {at}/40 | loss=0.1 | acc={100 * x * at / 40}%\n" for at in STEPS)
        for v, x in FIRST
    },
    "scores for each id": {
        f"{v}.csv": csv({"id": n, "acc": x + (0.1 if n < 10 else -0.1)} for n in range(20)) for v, x in FIRST
    },
    "verdicts in words": {
        f"{v}.csv": csv({"id": n, "Correct": "Yes" if n < 20 * x else "No"} for n in range(20)) for v, x in FIRST
    },
    "a summary line below the problems": {f"{v}.jsonl": lines([*problems(x), {"correct": 20 * x}]) for v, x in FIRST},
    "shards": {
        f"{v}/shard_{n}.jsonl": lines(problems(x)[part])
        for v, x in FIRST
        for n, part in enumerate((slice(12), slice(12, 20)))
    },
    "steps as keys": {"r.json": {v: {str(at): x * at / 40 for at in STEPS} for v, x in FIRST}},
    "a final result that equals the last checkpoint": {
        f"{v}/{name}.json": {"acc": x if name == "final" else 0.5}
        for v, x in FIRST
        for name in ("step_10", "step_20", "final")
    },
    "a table for each benchmark": {
        "r.md": "".join(
            f"## {name}\n|Method|Acc|\n|-|-|\n|grpo|50/100|\n|dapo|{n}/100|\n\n"
            for name, n in (("GSM8K", 60), ("MATH", 80))
        )
    },
    "a row for all benchmarks": {
        "t.csv": "method,task,acc\ngrpo,a,.4\ngrpo,b,.6\ngrpo,Overall,.1\ndapo,a,.6\ndapo,b,.8\ndapo,Overall,.9"
    },
    "settings above the results": {
        "r.md": "|Parameter|Value|\n|-|-|\n|lr|1|\n|group_size|8|\n|steps|9|\n\n"
        "|Step|grpo|dapo|\n|-|-|-|\n|1|0|0|\n|2|0|0|\n|Final|50%|70%|"
    },
    "summaries of each step": {
        f"{v}/{name}_summary_step_{at:04}.json": {"accuracy": x * at / 40 if name == "eval" else 0.1}
        for v, x in FIRST
        for name in ("eval", "rollout")
        for at in STEPS
    },
    "an object with one step": {f"{v}.json": {"40": {"em": x}} for v, x in FIRST},
    "counts below the number of responses": {
        f"{v}.json": {"k": 10, "results": [{"i": n, "n_correct": round(10 * x)} for n in range(20)]} for v, x in FIRST
    },
    "settings with the names of methods": {
        f"{v}/log.jsonl": lines(curve(x, "pass_at_1", "iteration", baseline=0.3, sft_steps=5, grpo_steps=9))
        for v, x in FIRST
    },
    "a ledger with the paths of outputs": {
        "log.jsonl": lines(
            {"tag": v, "pass@1": x, "output": f"out/{v}/pass_at_k_20260512_183106/all.json"} for v, x in FIRST
        )
    },
    "comments in cells": {
        "r.md": "|metric|grpo|dapo|\n|-|-|-|\n|val acc|**0.5** @ step 9|0.7 @ step 3|\n|len|9 chars|8 chars|"
    },
    "a folder in each run": {
        name: content
        for v, x in FIRST
        for name, content in {
            f"{v}/config.json": {"seed": 42},
            f"{v}/summary.json": {"accuracy": x},
            f"{v}/memory.jsonl": lines(curve(9, "gb")),
            f"{v}/timing.jsonl": lines(curve(7, "gb")),
            **{f"{v}/batches/step_{at}/summary.json": {"accuracy": 0.1} for at in STEPS},
        }.items()
    },
    "a list of datasets": {
        f"{v}.json": {"datasets": [{"name": name, "score": x + d} for name, d in (("maps", 0.1), ("cats", -0.1))]}
        for v, x in FIRST
    },
    "the same names in each file": {f"{v}.csv": f"name,acc\nmaps,{x + 0.1}\ncats,{x - 0.1}\n" for v, x in FIRST},
    "keys with variant and benchmark": {
        "r.json": {
            "runs": {
                f"{v}_{name}": [row | {"question": name + row["question"]} for row in problems(x)]
                for v, x in FIRST
                for name in ("maps", "cats")
            }
        }
    },
    "tests between the runs": {
        "results.csv": csv({"method": v, "acc": x} for v, x in FIRST),
        "tests.csv": "comparison,p,reward\ndapo vs grpo,0.1,1\ndapo vs ppo,0.2,1\ngrpo,1,1\n",
    },
    "samples next to a trainer's state": {
        name: content
        for v, x in FIRST
        for name, content in {
            f"{v}/trainer_state.json": state(x),
            **{f"{v}/samples/step_5_{name}.json": {"success": True} for name in "abcd"},
        }.items()
    },
    "a printed result": {f"{v}.txt": f"Loaded 20 problems\nTest accuracy: {x}\n" for v, x in FIRST},
    "TRL's console": {
        f"{v}.out": "".join(f"{row}\n" for row in curve(x, "eval_rewards/accuracy_reward/mean", epoch=1.0))
        for v, x in FIRST
    },
    "other files next to the logs": {
        "dataset_stats.json": {"users": 7, "items": 9},
        "examples.json": {"grpo": problems(0.1)[:3], "base": problems(0.1)[:3], "dapo": problems(0)[:3]},
        "notes.md": "| run | accuracy |\n|---|---|\n| grpo | 0.1 |\n| dapo | 0.9 |\n",
        "plot.png": "",
        **{f"{v}/metrics.jsonl": lines(curve(x)) for v, x in FIRST},
    },
    "a mean over benchmarks in columns": {
        "t.csv": csv({"Model": v, "GSM8K": x + 0.1, "MATH-500": x - 0.1} for v, x in FIRST)
    },
    "benchmarks in rows": {
        "t.csv": csv(
            {"method": v, "dataset": name, "acc": x + d} for v, x in FIRST for name, d in (("a", 0.1), ("b", -0.1))
        )
    },
    "benchmarks in file names": {
        f"{v}_{name}_results.json": {"accuracy": x + d * len(v) * (v == "dapo")}
        for v, x in FIRST
        for name, d in (("gsm8k", 0.05), ("aime24", -0.05))
    },
    "objects by benchmark": {f"{v}.json": {"gsm8k": {"acc": x + 0.1}, "math500": {"acc": x - 0.1}} for v, x in FIRST},
    "a row for each benchmark": {"t.csv": "Benchmark,GRPO,DAPO\nGSM8K,0.6,0.7\nAIME24,0.4,0.7\n"},
}
LAYOUTS = {name: (files, PAIRED) for name, files in WITH_SEEDS.items()}
LAYOUTS |= {name: (files, SINGLE) for name, files in ONE_RUN_EACH.items()}


UNCLEAR = [
    "the same small numbers",
    "counts for each problem",
    "logs here, evaluations there",
    "lists with their seeds",
    "a counter that starts again in each epoch",
    "ids after the seed",
    "usual seeds as keys",
    "a flag for evaluation rows",
    "a list without steps",
    "keys with the variant",
    "a column for each variant",
    "a row for each metric",
    "checkpoints in names",
    "numbered checkpoints",
    "scores for each id",
    "a summary line below the problems",
    "shards",
    "steps as keys",
    "a table for each benchmark",
    "settings above the results",
    "counts below the number of responses",
    "a ledger with the paths of outputs",
    "comments in cells",
    "a folder in each run",
    "a list of datasets",
    "the same names in each file",
    "keys with variant and benchmark",
    "tests between the runs",
    "samples next to a trainer's state",
    "a printed result",
    "other files next to the logs",
    "a row for each benchmark",
]
REJECTED = {
    "usual seeds as keys": "numbers as keys",
    "steps as keys": "numbers as keys",
    "a printed result": "no logged runs",
    "a table for each benchmark": "no column of numbers",
    "comments in cells": "no column of numbers",
}
ORDINARY = [name for name in LAYOUTS if name not in UNCLEAR]


@pytest.mark.parametrize("name", ORDINARY)
def test_a_layout_and_its_study_file_give_the_difference(tmp_path: Path, name: str) -> None:
    files, (effect, pairs) = LAYOUTS[name]
    folder = write(tmp_path / "results", files)
    detected = open_study(folder, tmp_path / "runs")
    file, _ = write_detected_study_file([str(folder)], ReadOptions())
    described = open_study(file, tmp_path / "runs")
    pd.testing.assert_frame_equal(
        described.metrics.drop(columns="sweep", errors="ignore"),
        detected.metrics.drop(columns="sweep", errors="ignore"),
    )
    for study in (detected, described):
        assert sorted(study.runs["variant"].str.lower().unique()) == ["dapo", "grpo"]
        table = study.table("grpo")
        assert (table.frame["effect"][0], table.frame["n"][0]) == (pytest.approx(effect), pairs)
        assert "Draft" not in str(table.brief)


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("the same small numbers", {"pattern": "{variant}_{seed}"}),
        ("ids after the seed", {"pattern": "{variant}-seed{seed}-{id}"}),
        ("numbered checkpoints", {"pattern": "{variant}_{step}"}),
        ("a list without steps", {"step": "row"}),
        ("a row for each benchmark", {"variant": "columns"}),
    ],
)
def test_an_option_answers_the_question(tmp_path: Path, name: str, options) -> None:
    files, (effect, pairs) = LAYOUTS[name]
    study = open_study(write(tmp_path / "results", files), tmp_path / "runs", **options)
    table = study.table("GRPO" if "variant" in options else "grpo")
    assert (table.frame["effect"][0], table.frame["n"][0]) == (pytest.approx(effect), pairs)
    assert "Draft" not in str(table.brief)


@pytest.mark.parametrize("name", UNCLEAR)
def test_an_unclear_layout_is_a_draft_or_an_error(tmp_path: Path, name: str) -> None:
    folder = write(tmp_path / "results", LAYOUTS[name][0])
    if name in REJECTED:
        with pytest.raises(ConfigError, match=REJECTED[name]):
            open_study(folder, tmp_path / "runs")
    else:
        assert read_and_describe(folder).doubts
