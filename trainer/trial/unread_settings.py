"""Finds settings that a custom function gets, or should get, and never reads."""

from collections.abc import Iterator

from minrl.config import OptimConfig, TrialConfig
from minrl.config.choices import OPTIMIZERS, Baseline
from minrl.trainer.algorithm.custom_functions import load_advantage_function, load_loss_function, load_step_function
from minrl.trainer.engines.optimizers import load_optimizer_factory


def describe_unread_settings(config: TrialConfig) -> Iterator[str]:
    """Yields a warning for each setting that a custom function never reads."""
    algorithm = config.algorithm
    optim = config.optim
    expected = []
    for kind, load in {
        "step": load_step_function,
        "advantage": load_advantage_function,
        "loss": load_loss_function,
    }.items():
        for name in getattr(algorithm, f"{kind}_params"):
            expected.append((load(algorithm), f"algorithm.{kind}_params", name))
    if optim.optimizer not in OPTIMIZERS:
        function = load_optimizer_factory(optim)
        expected += [(function, "optim.optimizer_params", name) for name in optim.optimizer_params]
        if "lr" in function.arguments:
            expected.append((function, "optim", "lr"))
        for name in ("weight_decay", "beta1", "beta2"):  # a critic's optimizer reads them, too
            if (
                getattr(optim, name) not in (0, getattr(OptimConfig, name))
                and algorithm.baseline is not Baseline.critic
            ):
                expected.append((function, "optim", name))
    for function, section, name in expected:
        if function.ignores_argument(name):
            yield f"{section}.{name} has no effect, because {function.location} reads no argument {name}. Use it there"
