"""Chooses the trials to rehearse, and makes them short. Without the GPUs, it also makes them small."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.config import AlgorithmConfig, ModelConfig, TrialConfig, is_pretrained
from minrl.config.choices import Attention, Baseline, Dtype, Offload, Rejected, Sign
from minrl.config.machine import check_enough_gpus, check_models_available
from minrl.config.model import parse_variant_at_step
from minrl.config.sampling import with_cpu_sampler
from minrl.config.trainings import rewrite_trainings
from minrl.core.errors import MissingError
from minrl.sweeps.planning.estimate.needs import get_grid_cell_name
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.trial.forecast.recomputation import fit_to_planned_gpu
from minrl.trainer.trial.forecast.shapes import list_unknown_sizes

MAX_RANKS = 2  # of a shrunk trial
CPU_CHUNK_TOKENS = 1024  # a stand-in has the real vocabulary, so a GPU's chunk of logits could take 5 GiB
FINE_TUNING_STEPS, TOY_STEPS = 2, 10


def group_variants_by_code_path(trials: Sequence[PlannedTrial]) -> list[dict[str, TrialConfig]]:
    """The variants with their settings, grouped by the path that they take through the trainer.

    In each group, the first variant trains on the most responses.
    """
    groups: dict[str, dict[str, TrialConfig]] = {}
    first_seed = [trial for trial in trials if trial.identity.seed == trials[0].identity.seed]
    for trial in sorted(first_seed, key=lambda trial: _has_response_filter(trial.config.algorithm)):
        groups.setdefault(_make_code_path_key(trial.config), {})[get_grid_cell_name(trial)] = trial.config
    return list(groups.values())


def _has_response_filter(algorithm: AlgorithmConfig) -> bool:
    keeps_groups = algorithm.keep_all_correct and algorithm.keep_all_wrong and not algorithm.random_removal
    return not keeps_groups or algorithm.sign is not Sign.both


def _make_code_path_key(config: TrialConfig) -> str:
    """A key that ignores the learning rate, and the arithmetic of advantages and loss."""
    original = config.algorithm
    functions = (original.step, original.advantage, original.loss)
    if any(functions) or original.baseline is Baseline.critic or original.rejected is Rejected.resample:
        algorithm = original
    else:  # an entropy bonus needs more memory
        algorithm = AlgorithmConfig(objective=original.objective, entropy_coeff=float(original.entropy_coeff != 0))
    return repr(replace(config, algorithm=algorithm, optim=replace(config.optim, lr=0.0, lr_scale=0.0)))


def lacks_gpus(config: TrialConfig) -> bool:
    try:
        check_enough_gpus(config)
    except MissingError:
        return True
    return False


def compute_checkpoint_step(config: TrialConfig) -> int:
    """The step after which a short trial writes its checkpoint."""
    return config.trainer.start_step + (config.rollout.refresh_every or 1)


class TrialShortener:
    """Makes the settings of short trials. Stand-ins for models go to `folder`, each once."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._stand_ins: dict[str, str] = {}
        self.not_checked: list[str] = []

    def shorten(self, config: TrialConfig) -> TrialConfig:
        """The trial with one step before a checkpoint and one after it. Variants that it names are as short."""
        return rewrite_trainings(config, self._shorten_training)

    def _shorten_training(self, config: TrialConfig) -> TrialConfig:
        if lacks_gpus(config):
            config = self._shrink_for_this_machine(config)
        model, rollout = config.model, config.rollout
        if model.sft.steps > FINE_TUNING_STEPS:
            self.not_checked.append(f"the fine-tuned model: it got {FINE_TUNING_STEPS} of {model.sft.steps} steps")
            model = replace(model, sft=replace(model.sft, steps=FINE_TUNING_STEPS, warmup_steps=1))
        if rollout.refresh_every is not None:
            rollout = replace(rollout, refresh_every=min(rollout.refresh_every, 2))
        config = replace(config, model=model, rollout=rollout)
        steps = compute_checkpoint_step(config) + (rollout.refresh_every or 1)
        keep_every = min(config.trainer.keep_policy_every, 1)
        trainer = replace(config.trainer, steps=steps, stop_at={}, stop_below={}, keep_policy_every=keep_every)
        return replace(config, trainer=trainer)

    def _shrink_for_this_machine(self, config: TrialConfig) -> TrialConfig:
        import torch  # only here, because it takes seconds

        config = fit_to_planned_gpu(config)  # as for the real model
        gpus = torch.cuda.device_count()
        ranks = min(config.engine.ranks, MAX_RANKS, gpus or MAX_RANKS)
        self.not_checked.append("the real model at its real batch size: its memory, speed and responses")
        if ranks < config.engine.ranks:
            self.not_checked.append(f"{config.engine.ranks} ranks (it used {ranks})")
        config = replace(
            config,
            model=self._shrink_model(config.model),
            engine=replace(config.engine, ranks=ranks, threads=1),
            resources=replace(config.resources, cpus=1.0, gpus=float(min(gpus, 1))),
        )
        return config if gpus else self._adapt_to_cpu(config)

    def _adapt_to_cpu(self, config: TrialConfig) -> TrialConfig:
        self.not_checked.append("all that needs a GPU: bfloat16, its kernels, NCCL and offloading")
        rollout = with_cpu_sampler(config.rollout)
        if config.rollout.traits.needs_gpu:
            self.not_checked.append("vLLM: the built-in sampler took its place, because vLLM needs a GPU")
        engine = replace(config.engine, dtype=Dtype.float32, attention=Attention.auto, offload=Offload.none)
        engine = replace(engine, logit_chunk_tokens=min(engine.logit_chunk_tokens, CPU_CHUNK_TOKENS))
        return replace(config, rollout=rollout, engine=engine, resources=replace(config.resources, accelerator=None))

    def _shrink_model(self, model: ModelConfig) -> ModelConfig:
        others = {
            name: path if parse_variant_at_step(path) else self._ensure_stand_in_model(ModelConfig(path))
            for name, path in model.others.items()
        }
        if is_pretrained(model):
            return replace(
                model,
                path=self._ensure_stand_in_model(model),
                others=others,
                sft=replace(model.sft, dtype=Dtype.float32),
            )
        base = replace(model.base, skill_steps=TOY_STEPS, habit_steps=TOY_STEPS, warmup_steps=1, threads=1)
        small = replace(model, hidden_size=64, intermediate_size=128, num_layers=2, num_heads=2, num_kv_heads=None)
        return replace(small, base=base, others=others)

    def _ensure_stand_in_model(self, model: ModelConfig) -> str:
        # Imported here, because it brings torch.
        from minrl.trainer.trial.rehearsal.tiny_model import write_tiny_stand_in_model

        name = str(model.path)
        if name not in self._stand_ins:
            if list_unknown_sizes([ModelConfig(name)]):
                check_models_available(TrialConfig(model=ModelConfig(name)))  # a mistyped name must not get a stand-in
            folder = self._folder / f"stand-in-{len(self._stand_ins) + 1}"
            self.not_checked += write_tiny_stand_in_model(model, folder)
            self._stand_ins[name] = str(folder)
        return self._stand_ins[name]
