"""Tests custom functions on a tiny batch before a trial starts, so that mistakes are found at once."""

import inspect
import sys
import sysconfig
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from itertools import dropwhile
from pathlib import Path
from textwrap import shorten
from typing import Any

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom_functions import (
    CustomFunction,
    compute_custom_advantages,
    load_advantage_function,
    load_loss_function,
    warn_once,
)
from minrl.trainer.algorithm.custom_loss import average_custom_metrics, call_loss_function
from minrl.trainer.algorithm.fake_device import NUMPY_OPS, FakeDeviceMode

TEST_LENGTHS = (6, 4, 2, 5)
TEST_GROUPS = (0, 0, 0, 1)  # a check splits the first group
TEST_ADVANTAGES = (1.0, -1.0, 0.5, -0.5)
MAX_ERROR_CHARS = 200  # characters of an error message, because torch lists everything that it would accept
MAX_LOG_RATIOS = (0.0, 0.0, 0.5, 0.5)  # largest |log pi - log pi_old|: the first two responses are on-policy
MAX_LOGPROB, MIN_LOGPROB = -1e-3, -12.0  # the extreme log-probabilities
MASK_HINT = "batch.mask is 0 after the end of a response, and so are all other inputs"

_LEARNS_CACHE: dict[tuple[Callable[..., Any], str], bool] = {}  # by function and arguments: `learns_without_advantage`

_BUILT_IN_METRICS = {value for value in vars(keys).values() if isinstance(value, str)} - {keys.ACTOR_PG_CLIPFRAC}
_LIBRARY_PATHS = (str(Path(__file__).parent), str(Path(torch.__file__).parents[1]), sysconfig.get_path("stdlib"), "<")


def check_custom_functions(algorithm: AlgorithmConfig, sizes: Iterable[int], on_gpu: bool = False) -> list[str]:
    """Raises a one-line `ConfigError` for a custom advantage or loss that cannot be used for training.

    sizes: the group size in training, then in evaluations, whose samples have advantages too.
    on_gpu: whether the trial asks for a GPU. Otherwise a loss that would fail there only causes a warning.

    Logs the warnings, and returns them.
    """
    if algorithm.advantage is not None:
        _check_advantage(algorithm, list(dict.fromkeys(sizes)))
    if algorithm.loss is None:
        return []
    function = load_loss_function(algorithm)
    _check_loss(function)
    mismatch = _describe_device_mismatch(function)
    if mismatch is not None and on_gpu:
        raise ConfigError(mismatch)
    warnings = [line for line in (mismatch, *_find_loss_warnings(function)) if line]
    for line in warnings:
        warn_once(line)
    return warnings


def _check_metric_names(function: CustomFunction, metrics: Iterable[str]) -> None:
    for name in metrics:
        if name in _BUILT_IN_METRICS:
            raise ConfigError(f"{function.given}: minrl logs {name} itself, so give your metric another name")


def learns_without_advantage(algorithm: AlgorithmConfig) -> bool:
    """Whether the custom loss has a gradient on responses with advantage 0. The built-in loss has none."""
    function = load_loss_function(algorithm)
    if function.compares_responses:
        return True
    key = (function.function, repr(function.arguments))
    if key not in _LEARNS_CACHE:
        batch = _make_test_batch()
        gradient = _compute_output_gradient(
            call_loss_function(function, replace(batch, advantages=torch.zeros_like(batch.mask))).loss, batch
        )
        _LEARNS_CACHE[key] = bool(gradient.any())
    return _LEARNS_CACHE[key]


def _check_advantage(algorithm: AlgorithmConfig, sizes: list[int]) -> None:
    function = load_advantage_function(algorithm)
    for n in sizes:
        groups = [_make_test_group(correct, n) for correct in range(n + 1)]
        rewards = [[1.0] * correct + [-1.0] * (n - correct) for correct in range(n + 1)]
        greedy = [1.0 if function.needs_greedy and n == sizes[0] else None] * len(groups)
        context = f", for a group of {n}" + ("" if n == sizes[0] else " (evaluation.k), whose advantages are recorded")
        advantages, metrics = _call_reporting_errors(
            function, partial(compute_custom_advantages, groups, rewards, greedy, algorithm), context
        )
        _check_metric_names(function, map(keys.batch_key, {name for logged in metrics for name in logged}))
        if n == sizes[0] and n > 1 and not any(map(any, advantages)):
            raise ConfigError(f"{function.given} gives every response the advantage 0, so nothing would be learned")


def _check_loss(function: CustomFunction) -> None:
    batch = _make_test_batch()
    terms = _call_reporting_errors(function, lambda: call_loss_function(function, batch))
    _check_metric_names(function, map(keys.actor_key, average_custom_metrics({name: 1.0 for name in terms.totals})))
    loss = terms.loss
    gradient = _call_reporting_errors(function, lambda: _compute_output_gradient(loss, batch))
    if not (loss.isfinite().all() and gradient.isfinite().all()):
        problem = "has a gradient of NaN or infinity" if loss.isfinite().all() else "returned NaN or infinity"
        if _is_loss_finite(function, _make_test_batch(width=min(TEST_LENGTHS))):
            raise ConfigError(
                f"{function.given} {problem} because of padding: {MASK_HINT}. "
                "Replace these inputs first, as in batch.logprobs.where(batch.mask > 0, -1.0)"
            )
        raise ConfigError(f"{function.given} {problem} on a batch of ordinary log-probabilities")
    if not gradient.any():
        raise ConfigError(
            f"{function.given} has no gradient: compute it from batch.logprobs, without detach(), item() or no_grad()"
        )
    if (fault := _describe_batch_dependence(function, loss)) is not None:
        raise ConfigError(fault)


def check_loss_independence(algorithm: AlgorithmConfig) -> str | None:
    """Why the loss needs `compares_responses` with the parameters of one update; None if it does not."""
    if algorithm.loss is None or not all(
        isinstance(value, int | float | str | None) for value in algorithm.loss_params.values()
    ):
        return None  # other values may fit only the real batch
    function = load_loss_function(algorithm)
    if function.compares_responses or not _is_loss_finite(function, _make_test_batch()):
        return None
    with suppress(ConfigError):
        return _describe_batch_dependence(function, _compute_loss(function, _make_test_batch()))
    return None


def _describe_batch_dependence(function: CustomFunction, loss: Tensor) -> str | None:
    if function.compares_responses:
        return None
    advice = "put @compares_responses (from minrl) above the function"
    if not _is_close(_compute_loss(function, _make_test_batch()), loss):
        return (
            f"{function.given} returns different losses for the same batch. If it draws random numbers, {advice}, "
            "so that they are seeded"
        )
    if not _is_close(
        torch.cat([_compute_loss(function, _make_test_batch(rows)) for rows in (slice(2), slice(2, None))]), loss
    ):
        return (
            f"{function.given} gives a response a loss that depends on other responses: {advice}, so that it is "
            "given the whole mini-batch"
        )
    return None


def _find_loss_warnings(function: CustomFunction) -> Iterator[str]:
    """Warnings about a loss that passes the check, but fails on some inputs that may occur."""
    certain, untrained = _make_test_batch(), _make_test_batch()
    for logprobs in (certain.logprobs, certain.old_logprobs, certain.ref_logprobs):
        logprobs.detach()[0, 0] = 0.0
    for logprobs in (untrained.old_logprobs, untrained.ref_logprobs):
        logprobs.copy_(untrained.logprobs.detach())
    if not _is_loss_finite(function, untrained):
        yield (
            f"{function.given} or its gradient is not finite if the policy equals the base model, as in the first "
            "update: add a small number before a division, root or logarithm"
        )
    elif not _is_loss_finite(function, certain):
        yield (
            f"{function.given} or its gradient is not finite for a token with log-probability 0, which confident "
            "models have: use batch.logprobs.clamp(max=-1e-6)"
        )
    if not function.compares_responses:
        row, length = slice(1, 2), TEST_LENGTHS[1]
        with suppress(ConfigError):  # it may need longer responses than this one
            if not _is_close(
                _compute_loss(function, _make_test_batch(row, length)),
                _compute_loss(function, _make_test_batch(row))[:, :length],
            ):
                yield (
                    f"{function.given} gives a response a loss that depends on its padding: {MASK_HINT}. "
                    "Multiply by batch.mask before a sum, and divide by batch.mask.sum(-1) for a mean"
                )


def _describe_device_mismatch(function: CustomFunction) -> str | None:
    """Where the loss would fail on a GPU, and what to write instead. None if nothing was found."""
    names = getattr(inspect.getmodule(function.function), "__dict__", {})
    if any(isinstance(value, torch.jit.ScriptFunction) for value in names.values()):  # its results would look misplaced
        return None
    batch, gpu = _make_test_batch(), FakeDeviceMode("cuda:0")
    eager = torch.compiler.set_stance("force_eager") if "torch._dynamo" in sys.modules else nullcontext()
    # The function has already run on the CPU. An error here means that it needs more of a GPU than is pretended.
    with eager, suppress(Exception), gpu:
        call_loss_function(
            function, LossInputs(*(getattr(batch, name).to(gpu.device) for name in LossInputs.__slots__))
        )
    if not gpu.found:
        return None
    first = gpu.found[0]
    location = _describe_error_location(function, first.stack)
    fails = f"{function.given} would fail on a GPU"
    if not location:
        return f"{fails}, because it returns a tensor on the CPU: move it with .to(batch.mask.device)"
    if first.operation in NUMPY_OPS:
        return f"{fails}{location}: NumPy cannot read a tensor there. Write .detach().cpu().numpy()"
    return (
        f"{fails}{location}: {first.operation.strip('_')} gets tensors on the CPU and on the GPU. "
        "Create tensors with device=batch.mask.device, or move them with .to(batch.mask.device)"
    )


def _compute_loss(function: CustomFunction, batch: LossInputs) -> Tensor:
    return _call_reporting_errors(function, lambda: call_loss_function(function, batch)).loss


def _is_close(first: Tensor, second: Tensor) -> bool:
    return torch.allclose(first, second, atol=1e-5)


def _is_loss_finite(function: CustomFunction, batch: LossInputs) -> bool:
    """Whether the loss and its gradient can be computed, and are finite on all tokens."""
    try:
        loss = call_loss_function(function, batch).loss
        return bool(loss.isfinite().all() and _compute_output_gradient(loss, batch).isfinite().all())
    except Exception:
        return False


def _compute_output_gradient(loss: Tensor, batch: LossInputs) -> Tensor:
    """The gradient of the summed loss as it reaches the model: 0 on padding."""
    if not loss.requires_grad:
        return torch.zeros_like(batch.mask)
    gradients = torch.autograd.grad(loss.sum(), (batch.logprobs, batch.entropies), materialize_grads=True)
    return torch.stack(gradients).where(batch.mask > 0, 0.0)


def _make_test_batch(rows: slice = slice(None), width: int | None = None) -> LossInputs:
    """Four responses, always the same, or the first `width` tokens of some of them.

    As in training, log-probabilities are negative and padding is 0. The tensors are new, so a function may change them.
    """
    rng = torch.Generator().manual_seed(0)
    mask = torch.arange(max(TEST_LENGTHS)) < torch.tensor(TEST_LENGTHS)[:, None]
    logprobs = -3 * torch.rand(mask.shape, generator=rng)
    logprobs[:2, 1], logprobs[:2, 2] = MAX_LOGPROB, MIN_LOGPROB
    old_noise, reference_noise = (2 * torch.rand(2, *mask.shape, generator=rng) - 1) * logprobs.abs().clamp(max=1)
    old = logprobs + old_noise * torch.tensor(MAX_LOG_RATIOS)[:, None]
    reference = logprobs + reference_noise * 0.2
    sampler, entropies = old + reference_noise * old.abs().clamp(max=0.1), 3 * torch.rand(mask.shape, generator=rng)
    values = (logprobs, old, reference, torch.tensor(TEST_ADVANTAGES)[:, None], torch.ones(1), sampler, entropies)
    padded = (tensor.where(mask, 0.0)[rows, :width].contiguous() for tensor in values)
    batch = replace(LossInputs(*padded), groups=torch.tensor(TEST_GROUPS)[rows])
    batch.logprobs.requires_grad_()
    batch.entropies.requires_grad_()
    return batch


def _make_test_group(correct: int, n: int) -> Group:
    problem = Problem("tried", "1 + 1 = ", "2", "set", "level")
    rollouts = tuple(Rollout(problem, i, (1, 2), tuple(range(3, 5 + i)), "2", "stop") for i in range(n))
    verdicts = (Verdict.correct,) * correct + (Verdict.wrong,) * (n - correct)
    return Group(problem, rollouts, verdicts, (1.0,) * correct + (0.0,) * (n - correct))


def _call_reporting_errors[Result](function: CustomFunction, call: Callable[[], Result], context: str = "") -> Result:
    """Returns the result of `call`. An error becomes a one-line `ConfigError` with its location in the user's file.

    `context` describes the inputs if there are several kinds.
    """
    try:
        return call()
    except ConfigError:
        raise
    except Exception as error:
        location = _describe_error_location(function, traceback.extract_tb(error.__traceback__))
        message = shorten(" ".join(str(error).split()), MAX_ERROR_CHARS, placeholder=" ...")
        raise ConfigError(f"{function.given} raised {type(error).__name__}{location}{context}: {message}") from error


def _describe_error_location(function: CustomFunction, stack: traceback.StackSummary) -> str:
    """`` in my_idea.py, line 7``: the innermost call in custom code, which may be in a helper's file; else empty."""
    frames = list(dropwhile(lambda frame: frame.filename != inspect.getfile(CustomFunction), stack))
    custom = [frame for frame in frames if not frame.filename.startswith(_LIBRARY_PATHS)]
    code = getattr(inspect.unwrap(function.function), "__code__", None)
    candidates = custom or [frame for frame in frames if code is not None and frame.filename == code.co_filename]
    return f" in {Path(candidates[-1].filename).name}, line {candidates[-1].lineno}" if candidates else ""
