"""The optimizers that `optim.optimizer` names. Each is a function of the trained parameters, as a custom one is."""

import math
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch.nn import Parameter
from torch.optim import Optimizer

from minrl.config import OptimConfig
from minrl.core.errors import ConfigError
from minrl.trainer.algorithm.custom_functions import CustomFunction, bind_function_params, load_custom_function
from minrl.trainer.custom_code.loading import add_location_to_errors
from minrl.trainer.custom_code.signatures import read_signature

NamedParameters = Sequence[tuple[str, Parameter]]
_LAYER_INDEX = re.compile(r"\.\d+\.")
MORE_OPTIMIZERS = "more_optimizers"  # in a checkpoint, after the first one


def build_adamw(parameters: NamedParameters, lr: float, weight_decay: float, beta1: float, beta2: float) -> Optimizer:
    weights = [weight for _, weight in parameters]
    return torch.optim.AdamW(weights, lr, betas=(beta1, beta2), weight_decay=weight_decay, fused=True)


def build_sgd(parameters: NamedParameters, lr: float, weight_decay: float, momentum: float = 0.0) -> Optimizer:
    return torch.optim.SGD([weight for _, weight in parameters], lr, momentum, weight_decay=weight_decay)


def build_muon(
    parameters: NamedParameters, lr: float, weight_decay: float, beta1: float, beta2: float, momentum: float = 0.95
) -> list[Optimizer]:
    """Muon for the matrices of the layers, and AdamW for embeddings, head, norms and biases.

    Its updates have the size of AdamW's (arXiv 2502.16982, equation 4), so both take the same learning rate.
    """
    matrices = {name: weight for name, weight in parameters if weight.ndim == 2 and _LAYER_INDEX.search(name)}
    others = [(name, weight) for name, weight in parameters if name not in matrices]
    first = torch.optim.Muon(list(matrices.values()), lr, weight_decay, momentum, adjust_lr_fn="match_rms_adamw")
    return [first, build_adamw(others, lr, weight_decay, beta1, beta2)] if others else [first]


def step_at_rate(optimizer: Optimizer, lr: float) -> None:
    for group in optimizer.param_groups:
        group["lr"] = lr
    optimizer.step()


BUILT_IN_OPTIMIZERS: Mapping[str, Callable[..., Any]] = {"adamw": build_adamw, "sgd": build_sgd, "muon": build_muon}


def load_optimizer_factory(optim: OptimConfig) -> CustomFunction:
    """Loads the function that `optim.optimizer` names.

    Raises `ConfigError` if it does not exist, or if its parameters do not fit.
    """
    settings = {"lr": optim.lr * optim.lr_scale, "weight_decay": optim.weight_decay}
    settings |= {"beta1": optim.beta1, "beta2": optim.beta2}
    if optim.optimizer in BUILT_IN_OPTIMIZERS:
        return bind_function_params(
            "optim.optimizer", optim.optimizer, BUILT_IN_OPTIMIZERS[optim.optimizer], optim.optimizer_params, settings
        )
    return load_custom_function("optim.optimizer", optim.optimizer, optim.optimizer_params, settings)


class CombinedOptimizer:
    """One or several optimizers that share the parameters, and follow the trial's learning rate.

    Each group of parameters keeps its ratio to the function's argument `lr`, or else to the largest rate.
    warnings: about learning rates of the function that minrl replaces.
    """

    def __init__(self, parameters: NamedParameters, optim: OptimConfig) -> None:
        function = load_optimizer_factory(optim)
        with add_location_to_errors(function.given):
            created = function(list(parameters))
        self._all: list[Optimizer] = list(created) if isinstance(created, list | tuple) else [created]
        if not self._all or not all(isinstance(optimizer, Optimizer) for optimizer in self._all):
            raise ConfigError(f"{function.given} must return a torch.optim.Optimizer, or a list of them")
        self.is_built_in = optim.optimizer in BUILT_IN_OPTIMIZERS
        lr = function.arguments.get("lr")
        rates = [[float(group.get("lr") or 0) for group in optimizer.param_groups] for optimizer in self._all]
        self.warnings: list[str] = []
        if lr is None and any(_sets_learning_rate(optimizer, function) for optimizer in self._all):
            lr, configured = max(map(max, rates)), optim.lr * optim.lr_scale
            if lr and not math.isclose(lr, configured):
                self.warnings.append(
                    f"{function.location} sets the learning rate {lr:g}, and minrl replaces it with the trial's "
                    f"{configured:g}. Compute your rates from an argument lr, and set optim.lr"
                )
        self._lr_ratios = [[rate / lr if lr else 1.0 for rate in group_rates] for group_rates in rates]

    def step(self, lr: float) -> None:
        for optimizer, ratios in zip(self._all, self._lr_ratios, strict=True):
            for group, ratio in zip(optimizer.param_groups, ratios, strict=True):
                group["lr"] = lr * ratio
            optimizer.step()

    def state(self) -> dict[str, Any]:
        first, *more = (optimizer.state_dict() for optimizer in self._all)
        return {"optimizer": first, **({MORE_OPTIMIZERS: more} if more else {})}

    def load_state(self, state: Mapping[str, Any]) -> None:
        """Loads the optimizers' state. Built-in ones keep their settings, which may differ from those of a trunk."""
        for optimizer, saved in zip(self._all, [state["optimizer"], *state.get(MORE_OPTIMIZERS, ())], strict=True):
            current_settings = {"param_groups": optimizer.state_dict()["param_groups"]} if self.is_built_in else {}
            optimizer.load_state_dict({**saved, **current_settings})


def _sets_learning_rate(optimizer: Optimizer, function: CustomFunction) -> bool:
    """Whether the function has chosen a learning rate, and not left it to the optimizer's class."""
    parameter = read_signature(type(optimizer)).parameters.get("lr")
    default = None if parameter is None else parameter.default
    constants = getattr(getattr(function.function, "__code__", None), "co_consts", ())
    return default in constants or any(group.get("lr") != default for group in optimizer.param_groups)
