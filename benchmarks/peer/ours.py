"""Runs minrl's side of the comparison: one training step per round, as in a trial.

    python -m benchmarks.peer.ours WORK

WORK is a file with `StepWorkload`. The sampler is `native`.
"""

import sys
from dataclasses import replace
from pathlib import Path

import torch

from benchmarks.peer.meter import PhaseMeter, reset_peak_mib
from benchmarks.peer.turns import WorkerMessage, serve
from benchmarks.peer.work import StepWorkload, read_workload, suppress_eos_token
from minrl.config import ModelConfig, TaskConfig, TrialConfig
from minrl.config.choices import Dtype
from minrl.config.compose import compose
from minrl.core import keys
from minrl.trainer.engines.distributed.launch import LocalLauncher
from minrl.trainer.loop import train_step
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_tokenizer
from minrl.trainer.models.prompts import encode_prompts
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.trial.build import build_components
from minrl.trainer.trial.memory import free_memory_and_reset_peak

PHASES = {"sampling": "sampling", "checking": "verifying", "scoring": "scoring", "updating": "updating"}


def make_fixed_length_workload(
    shape: ModelConfig, prompts: int, length: int, updates: int, folder: Path
) -> StepWorkload:
    """Work with four responses of exactly `length` tokens per prompt, from a model with random weights in `folder`."""
    tokenizer = build_character_tokenizer()
    suppress_eos_token(build_model(shape, tokenizer, 0)).save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    return StepWorkload(str(folder), "benchmarks.peer.work:Coin", prompts, n=4, length=length, updates=updates)


def compose_workload_config(work: StepWorkload) -> TrialConfig:
    """The configuration of a trial of scale tiny, with the sizes, model and task of `work`."""
    config = compose(["scale=tiny", "rollout=native", "algorithm=grpo", f"seed={work.seed}"])
    engine = replace(config.engine, threads=work.threads, dtype=Dtype(work.dtype))
    rollout = replace(config.rollout, n=work.n, prompts_per_step=work.prompts, max_response_length=work.length)
    return replace(
        config,
        task=TaskConfig(work.task, work.params),
        model=replace(config.model, path=work.model),
        rollout=rollout,
        engine=engine,
        optim=replace(config.optim, lr=work.lr, weight_decay=work.weight_decay, warmup_updates=0),
        trainer=replace(config.trainer, updates_per_step=work.updates),
        algorithm=replace(config.algorithm, kl_loss_coef=work.kl),
        resources=replace(config.resources, gpus=float(work.device == "cuda")),
    )


def main() -> None:
    work = read_workload(sys.argv[1])
    config = compose_workload_config(work)
    free_memory_and_reset_peak(config)  # sets up the memory allocator, as each trial does
    parts = build_components(config, Path(work.model), LocalLauncher())
    meter, progress = PhaseMeter(work.device), TrialProgress()
    tokenizer = load_tokenizer(work.model)
    reset_peak_mib(work.device == "cuda")

    def run_round() -> WorkerMessage:
        prompts = encode_prompts(tokenizer, parts.order.batch(progress.step + 1))
        generated, trained = progress.generated_tokens, progress.trained_tokens
        meter.begin("sampling")
        metrics = train_step(
            progress.step + 1, parts, progress, lambda activity: meter.enter(PHASES[activity.partition(" ")[0]])
        )
        return {
            **meter.totals(),
            "responses": work.prompts * work.n,
            "prompt_tokens": work.n * sum(map(len, prompts)),
            "response_tokens": progress.generated_tokens - generated,
            "trained_tokens": progress.trained_tokens - trained,
            "updates": work.updates - metrics[keys.BATCH_EMPTY_UPDATES],
            "accuracy": metrics[keys.REWARD_ACCURACY],
        }

    serve({"torch": torch.__version__}, run_round)


if __name__ == "__main__":
    main()
