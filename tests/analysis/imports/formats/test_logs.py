"""Console output, the logs of trainers, and the files next to them."""

import math

import pytest

from minrl.core.errors import ConfigError

ERASE = "\r" + " " * 40 + "\r"


def bar(step, total=20, label=""):
    return f"\r{label}{100 * step // total:3d}%|##   | {step}/{total} [00:01<00:02,  3.00it/s]"


def trained(step, quoted=False):
    values = {"loss": step / 100, "reward": step / 20, "epoch": step / 40}
    return str({key: str(value) if quoted else value for key, value in values.items()}) + "\n"


def rewards(folder):
    (sheet,) = folder.read()
    return {row["step"]: row["reward"] for row in sheet.rows if "reward" in row}, dict(sheet.settings)


RIGHT = {5: 0.25, 10: 0.5, 15: 0.75}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("quoted", [False, True])
def test_the_redrawn_bar_has_the_step(folder, quoted, encoding) -> None:
    text = "loading\n" * 20_000 + "{'lr': 0.1, 'model': 'm'}\n"
    for step in RIGHT:
        text += bar(step - 1) + bar(8, 8, "Processed prompts: ") + ERASE + trained(step, quoted) + bar(step)
    text += "\n" + bar(3, 3) + "\x1b[A" + ERASE + "{'eval_loss': 0.3, 'epoch': 0.4}\n" + bar(3, 3) + "\x1b[A" + bar(15)
    folder.write("grpo.log", text.encode(encoding))
    assert rewards(folder) == (RIGHT, {})
    assert folder.read()[0].rows[-1] == {"step": 15, "loss": 0.15, "reward": 0.75, "eval_loss": 0.3}


@pytest.mark.parametrize("killed", [False, True])
@pytest.mark.parametrize("delay", [1, 2])
def test_buffered_dicts_get_the_steps_at_which_they_were_written(folder, delay, killed) -> None:
    bars = [ERASE + bar(step) + bar(step + 1) for step in (*RIGHT, *[19] * killed)] + [""] * 3
    dicts = [""] * delay + [trained(step) for step in RIGHT]
    folder.write("slurm-1.out", "".join(text + drawn for text, drawn in zip(dicts, bars, strict=False)))
    assert rewards(folder) == (RIGHT, {})


def test_a_copied_log_has_the_bar_before_each_dict(folder) -> None:
    folder.write("a.txt", "".join(bar(step).strip("\r") + "\n" + trained(step) for step in RIGHT))
    assert rewards(folder) == (RIGHT, {})


def test_lines_without_any_step_are_counted(folder) -> None:
    text = bar(20) + "\n" + trained(5) + "{'eval_loss': 1, 'epoch': 1}\n" + trained(10)
    folder.write("a.log", text)
    assert rewards(folder) == ({1: 0.25, 2: 0.5}, {})
    assert folder.read()[0].is_counted


def test_a_dict_may_have_its_step_and_nan(folder) -> None:
    folder.write(
        "a.log", bar(1) + "{'reward': 0.5, 'grad_norm': nan, 'global_step/max_steps': '7/9', 'percentage': '7%'}"
    )
    (row,) = folder.read()[0].rows
    assert (row["step"], list(row), math.isnan(row["grad_norm"])) == (7, ["step", "reward", "grad_norm"], True)


def test_verl_is_read_between_other_output(folder) -> None:
    ray = "\x1b[36m(TaskRunner pid=1)\x1b[0m "
    lines = ["'loss_agg_mode': 'seq-mean-token-sum',", "step:1 - a/b:np.float64(1e-06) - c:2", "step:1 - val/x@1:0.5"]
    folder.write("a.log", "".join(f"{ray}{line}\n" for line in [*lines, "step:2 - c:3" + bar(2), "step:1 - c:4"]))
    (sheet,) = folder.read()
    assert sheet.rows == [{"step": 1, "a/b": 1e-6, "c": 2, "val/x@1": 0.5}, {"step": 2, "c": 3}, {"step": 1, "c": 4}]
    assert sheet.settings == {"loss_agg_mode": "seq-mean-token-sum"}


@pytest.mark.parametrize(
    ("end", "value"), [("0.", None), ("0", None), ("np.float64(0.", None), ("0\n", 0), ("0.5", 0.5)]
)
def test_a_number_that_is_cut_off_is_no_result(folder, end, value) -> None:
    folder.write("a.log", f"step:1 - c:2 - acc:0.4\nstep:2 - c:3 - acc:{end}")
    last = folder.read()[0].rows[-1]
    assert (last["c"], last.get("acc")) == (3, value)


def test_openrlhf_prints_its_step(folder) -> None:
    folder.write(
        "a.log", "INFO Global step 3: {'kl': 0.1}\ndone in 1s, global_step 3, eval_metrics: {'eval_a_pass1': 0.5}"
    )
    assert folder.read()[0].rows == [{"step": 3, "kl": 0.1, "eval_a_pass1": 0.5}]


def swift(folder, version, steps, **arguments):
    name = f"grpo/v{version}-20250101-1200{version:02d}"
    rows = [
        {"reward": version, "global_step/max_steps": f"{step}/9", "elapsed_time": "1s", "epoch": 0.1} for step in steps
    ]
    folder.write(f"{name}/logging.jsonl", [*rows, {"global_step": 9, "memory": 3.0, "log_history": []}])
    folder.write(f"{name}/args.json", {"seed": 3, "beta": 0.1, "output_dir": name, **arguments})


def test_swift_joins_a_resume_and_names_other_attempts(folder) -> None:
    swift(folder, 2, [1, 2])
    swift(folder, 10, [3], resume_from_checkpoint="checkpoint-2")
    swift(folder, 11, [1])
    (sheet,) = folder.read()
    assert sheet.rows == [{"step": 1, "reward": 2}, {"step": 2, "reward": 2}, {"step": 3, "reward": 10}]
    assert (folder.name(sheet.named_by), sheet.settings["seed"], folder.unknown) == ("grpo", "3", [])
    assert [name[:8] for name in folder.unused if name.endswith("logging.jsonl")] == ["grpo/v11"]


@pytest.mark.parametrize(("other", "names"), [({"seed": 4}, ["grpo"] * 2), ({"beta": 0}, ["grpo/v0", "grpo/v1"])])
def test_versions_of_swift_with_other_arguments_are_other_runs(folder, other, names) -> None:
    swift(folder, 0, [1])
    swift(folder, 1, [1], **other)
    assert [folder.name(sheet.named_by) for sheet in folder.read()] == names


def test_the_accuracy_of_llama_factory_is_that_of_preferences(folder) -> None:
    kept = {"current_steps": 5, "total_steps": 9, "percentage": 55.5, "elapsed_time": "0:01"}
    folder.write("dpo/trainer_log.jsonl", [kept | {"accuracy": 0.6}, kept | {"eval_loss": 0.2}, kept])
    folder.write("dpo/training_args.yaml", "data_seed: 1\nseed: 8\n")
    (sheet,) = folder.read()
    assert (sheet.rows, sheet.settings) == ([{"step": 5, "rewards/accuracies": 0.6, "eval_loss": 0.2}], {"seed": "8"})


def test_tinker_has_its_seed_in_the_configuration(folder) -> None:
    line = '{"step": 0, "progress/batch": 0, "env/all/correct": 0.2}\n'
    folder.write("a/metrics.jsonl", line + line[:20])
    folder.write("a/config.json", {"dataset_builder": {"seed": 2}, "loss_fn": "ppo", "log_path": "a"})
    folder.write("a/checkpoints.jsonl", [{"batch": 1}])
    (sheet,) = folder.read()
    assert (sheet.rows, sheet.settings) == ([{"step": 0, "env/all/correct": 0.2}], {"seed": "2", "loss_fn": "ppo"})
    assert set(folder.unused) == {"a/config.json", "a/checkpoints.jsonl"}
    folder.write("a/metrics.jsonl", line + line[:20] + "\n" + line)
    with pytest.raises(ConfigError, match="line 2"):
        folder.read()


def test_the_two_processes_of_prime_rl_are_no_resume(folder) -> None:
    orchestrator = [{"step": step, "time": 9.5, "train/agg/x": step, "time/step": 7} for step in (1, 2)]
    trainer = [{"step": step, "time": 9.5, "time/step": 3, "time/forward_backward": 2} for step in (1, 2)]
    folder.write("a/metrics.jsonl", orchestrator + trainer)
    folder.write("a/rollouts/step_1/train/all/traces.jsonl", [{"id": 1}])
    folder.write("a/configs/orchestrator.json", {"batch_size": 8})
    (sheet,) = folder.read()
    assert [(row["step"], row["time/step"], row["trainer/time/step"]) for row in sheet.rows] == [(1, 7, 3), (2, 7, 3)]
    assert (len(folder.unused), folder.unknown) == (2, [])


def test_files_of_models_and_wandb_are_sidecars_with_one_reason(folder) -> None:
    run = "wandb/run-20250101_120000-abc"
    names = ["c/adapter_config.json", "c/tokenizer.json", "c/model.safetensors.index.json", f"{run}/logs/debug.log"]
    others = ["files/results.json", "args.json", "eval_results.json"]
    for name in names + others:
        folder.write(name, {"a": 1})
    folder.write(f"{run}/files/output.log", trained(5))
    assert len(folder.read()) == 1
    assert (set(folder.unused), len(set(folder.unused.values())), set(folder.unknown)) == (set(names), 1, set(others))
    folder.write(f"{run}/run-abc.wandb", "")
    assert folder.read() == []
