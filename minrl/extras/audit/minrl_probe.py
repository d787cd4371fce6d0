"""The probe of `minrl audit`: a tiny model, prompts and a reward for your training script. It needs only torch.

After `import minrl_probe as probe`:

    model = AutoModelForCausalLM.from_pretrained(probe.MODEL)
    dataset = probe.dataset()
    score = probe.reward(prompt, response)

`minrl audit` puts a copy of this file on the script's path. Importing it installs PyTorch hooks, which record each
reward, the sampler's hidden states, the gradient of the last hidden states in each backward pass, and the gradient of
each update.

The probe replaces each update by noise of its own. So ratios, clips and KL terms act, whatever the learning rate.
It ends the process when it has seen enough.
"""

from __future__ import annotations

import atexit
import os
import re
import sys
import weakref
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import torch
from torch import Tensor, nn

FOLDER = os.path.dirname(os.path.abspath(__file__))
MODEL = os.path.join(FOLDER, "model")

# Responses are Greek letters. A prompt has three Cyrillic ones, which number its problem, and a filler of any length.
# All other text becomes one unknown token, so that a script's own instructions do no harm.
LETTERS = "".join(map(chr, range(0x3B1, 0x3C9)))
DIGITS = "".join(map(chr, range(0x430, 0x43C)))
FILLER = chr(0x44F)
PROBLEMS = len(DIGITS) ** 3
ALL_WRONG, ALL_CORRECT, KINDS = 2, 4, 6  # by a problem's number modulo KINDS; the others have mixed groups
HELD_OUT = 64  # the last problems, whose rewards are not recorded

ENOUGH_UPDATES, ENOUGH_BATCHES, ENOUGH_RESPONSES = 6, 3, 96
MOST_UPDATES, MOST_EVENTS = 40, 20_000
NOISE = 0.4  # how far a last hidden state moves; this changes a token's probability by about a fifth
FINGERPRINT = slice(2, 10)  # these dimensions of a hidden state identify the weights and the text that produced it


def prompts(held_out: bool = False) -> list[str]:
    """The training prompts. held_out: those for your script's evaluations, which the audit ignores."""
    numbers = range(PROBLEMS - HELD_OUT, PROBLEMS) if held_out else range(PROBLEMS - HELD_OUT)
    base = len(DIGITS)
    return [DIGITS[n // base**2] + DIGITS[n // base % base] + DIGITS[n % base] + FILLER * (n % 5) for n in numbers]


def rows(prompt: str = "prompt", answer: str = "answer", chat: bool = False, held_out: bool = False) -> list[Any]:
    """The prompts as rows of a dataset, with these two columns. chat: each prompt is a list of messages."""
    return [{prompt: [{"role": "user", "content": it}] if chat else it, answer: it} for it in prompts(held_out)]


def dataset(prompt: str = "prompt", answer: str = "answer", chat: bool = False, held_out: bool = False) -> Any:
    """`rows` as a Hugging Face dataset. Only this function needs the package datasets."""
    from datasets import Dataset

    return Dataset.from_list(rows(prompt, answer, chat, held_out))


def reward(*texts: object, right: float = 1.0, wrong: float = 0.0) -> float:
    """The reward of one response. Give it and its prompt or answer, as texts or messages, in either order."""
    text = " ".join(map(str, texts))
    digits = re.search(f"[{DIGITS}]{{3}}", text)
    if digits is None:
        raise ValueError(
            f"probe.reward needs a prompt or an answer of the probe next to the response, not {text[:200]!r}"
        )
    problem = problem_number(digits[0])
    found = re.search(f"[{LETTERS}]+", text)
    letters = found[0] if found else ""
    is_correct = zlib.crc32(f"{problem} {letters}".encode()) // 256 % 2 == 1
    if problem % KINDS in (ALL_WRONG, ALL_CORRECT):
        is_correct = problem % KINDS == ALL_CORRECT
    value = float(right if is_correct else wrong)
    if _recorder is not None and problem < PROBLEMS - HELD_OUT:
        _recorder.rewarded({"problem": problem, "letters": letters, "is_correct": is_correct, "reward": value})
    return value


def rewards(prompts: Sequence[object], completions: Sequence[object], **_: object) -> list[float]:
    """`reward` for many responses, as TRL calls it."""
    return [reward(prompts[place], completion) for place, completion in enumerate(completions)]


def problem_number(digits: str) -> int:
    number = 0
    for digit in digits:
        number = number * len(DIGITS) + DIGITS.index(digit)
    return number


# --- recording --------------------------------------------------------------------------------------------------------


def _flat(tensors: Sequence[Tensor]) -> Tensor:
    return torch.cat([tensor.detach().flatten().float().cpu() for tensor in tensors])


class _Model:
    """A copy of the probe's model in the script, without its head: the policy, or a reference.

    trained: its parameters that need a gradient. gradient: theirs in the current backward pass.
    """

    def __init__(self, module: Any, number: int) -> None:
        self.module = module
        self.number = number
        self.ids = torch.empty(0)
        self.trained: dict[str, Tensor] = {}
        self.gradient: dict[str, Tensor] = {}

    def watch_gradients(self) -> None:
        for name, weight in self.module.named_parameters():
            if weight.requires_grad and name not in self.trained:
                self.trained[name] = weight
                weight.register_hook(lambda gradient, name=name: self._add(name, gradient))

    def _add(self, name: str, gradient: Tensor) -> None:
        self.gradient[name] = self.gradient.get(name, 0) + gradient.detach()

    def as_vector(self, gradients: dict[str, Any]) -> Tensor:
        parts = []
        for name, weight in self.trained.items():
            gradient = gradients.get(name)
            parts.append(torch.zeros_like(weight) if gradient is None else gradient)
        return _flat(parts)

    def dense_weights(self) -> dict[str, Tensor]:
        """The weights of the plain model that computes the same. A layer's output shows them, with any adapter."""
        device = self.module.norm.weight.device
        weights = {
            "embed_tokens.weight": self.module.embed_tokens(torch.arange(self.module.config.vocab_size, device=device))
        }
        for name, layer in self.module.named_modules():
            if name.endswith("_proj"):
                weights[f"{name}.weight"] = layer(torch.eye(layer.in_features, device=device)).T
            elif name.endswith("norm"):
                weights[f"{name}.weight"] = layer.weight
        return {name: weight.detach().cpu().clone() for name, weight in weights.items()}


class _Recorder:
    """Collects events, and writes them to a new file after each update."""

    def __init__(self) -> None:
        self._events: list[dict[str, Any]] = []
        self._models: list[_Model] = []
        self._parts: weakref.WeakKeyDictionary[nn.Module, _Model] = weakref.WeakKeyDictionary()
        self._files = self._updates = self._batches = self._responses = 0
        self._graded: set[tuple[int, str]] = set()
        self._waiting: list[dict[str, Any]] = []  # responses that may have been graded before
        self._has_trained = True  # since the last reward
        self._has_new_gradient = self._is_paused = False
        self._forwards: list[dict[str, Any]] = []  # of the current backward pass
        self._last_states: Tensor | None = None
        self._fingerprints: list[Tensor] = []  # of the last position of each row, since the last update
        self._draw: dict[str, Any] | None = None
        self._unclipped: dict[int, Tensor] = {}
        self._start: dict[int, tuple[Tensor, Tensor]] = {}  # each parameter of an optimizer, with its first value
        self._noise = 0.0
        self._rank = int(os.environ.get("RANK", "0"))

    def install(self) -> None:
        from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

        nn.modules.module.register_module_forward_pre_hook(self._before_module)
        nn.modules.module.register_module_forward_hook(self._after_module)
        register_optimizer_step_pre_hook(self._before_step)
        register_optimizer_step_post_hook(self._after_step)
        self._before_calls(torch.multinomial, self._drawing)
        self._before_calls(nn.utils.clip_grad_norm_, self._clipping)
        self._before_calls(nn.utils.clip_grad_value_, self._clipping)
        atexit.register(self._write)
        self._note("start")
        self._write()

    @staticmethod
    def _before_calls(function: Any, hook: Any) -> None:
        """Calls `hook` before `function`, also where the script has imported that by name."""

        def hooked(*arguments: Any, **named: Any) -> Any:
            hook(*arguments, **named)
            return function(*arguments, **named)

        name = function.__name__
        for module in list(sys.modules.values()):
            names = getattr(module, "__dict__", {})
            if names.get(name) is function:
                names[name] = hooked

    def _note(self, kind: str, **values: Any) -> None:
        self._events.append({"kind": kind, "version": self._updates, **values})
        if len(self._events) > MOST_EVENTS:
            self._finish()

    def _write(self) -> None:
        if torch.distributed.is_available() and torch.distributed.is_initialized():
            self._rank = torch.distributed.get_rank()
        if self._events and os.path.isdir(FOLDER):
            path = os.path.join(FOLDER, f"{os.getpid()}-{self._files:04}")
            torch.save({"rank": self._rank, "events": self._events}, path)
            os.rename(path, f"{path}.events")
        self._events, self._files = [], self._files + 1

    def _finish(self) -> None:
        """Ends the process before the script can save the probe's model over a real one."""
        versions = {
            name: getattr(sys.modules.get(name), "__version__", None) for name in ("torch", "transformers", "trl")
        }
        self._events.append({"kind": "end", "packages": {name: str(it) for name, it in versions.items() if it}})
        self._write()
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(0)

    # --- sampling -----------------------------------------------------------------------------------------------------

    def _drawing(self, *arguments: Any, **named: Any) -> None:
        probabilities = arguments[0] if arguments else named["input"]
        states = self._last_states
        if states is not None and probabilities.ndim == 2 and len(probabilities) == len(states):
            self._draw = {
                "state": states[0, -1].float().cpu(),
                "probabilities": probabilities[0].detach().float().cpu(),
            }
        self._last_states = None

    def rewarded(self, response: dict[str, Any]) -> None:
        """Some scripts grade a batch again for each update. So only a new response begins a batch."""
        self._waiting.append(response)
        text = response["problem"], response["letters"]
        if self._has_trained and text in self._graded:
            return
        if self._has_trained:
            self._batches += 1
            self._has_trained = False
        self._graded.add(text)
        for each in self._waiting:
            self._responses += 1
            self._note("reward", batch=self._batches, draw=self._draw, **each)
        self._waiting = []

    # --- forward and backward passes ----------------------------------------------------------------------------------

    def _before_module(self, module: Any, arguments: Any) -> None:
        if isinstance(module, nn.Dropout) and module.training and module.p > 0:  # no formula could explain its gradient
            self._note("dropout", share=module.p)
            module.p = 0.0
        is_probe = "embed_tokens" in module._modules and getattr(module.config, "minrl_probe", False)
        if is_probe and module not in self._parts:
            self._models.append(_Model(module, len(self._models)))
            self._parts[module] = self._parts[module.embed_tokens] = self._parts[module.norm] = self._models[-1]

    def _after_module(self, module: Any, arguments: Any, output: Any) -> None:
        model = self._parts.get(module)
        if model is None or self._is_paused:
            return
        if module is model.module.embed_tokens:
            model.ids = arguments[0]
        elif module is model.module.norm:
            self._check_precision(output)
            self._last_states = output.detach()
            self._fingerprints.append(output.detach()[:, -1, FINGERPRINT].float().cpu().clone())
            if output.requires_grad:
                model.watch_gradients()
                forward = {
                    "model": model.number,
                    "ids": model.ids.cpu().clone(),
                    "states": output.detach().cpu().clone(),
                }
                output.register_hook(lambda gradient: self._backward(forward, gradient))

    def _check_precision(self, states: Tensor) -> None:
        is_mixed = torch.is_autocast_enabled() if states.is_cuda else torch.is_autocast_enabled("cpu")
        if is_mixed or states.dtype not in (torch.float32, torch.float64):
            self._note("low precision", precision="autocast" if is_mixed else str(states.dtype).replace("torch.", ""))
            self._finish()

    def _backward(self, forward: dict[str, Any], gradient: Tensor) -> None:
        if not self._forwards:
            engine: Any = torch.autograd.Variable._execution_engine
            engine.queue_callback(self._end_pass)
        self._forwards.append({**forward, "gradient": gradient.detach().cpu().clone()})

    def _end_pass(self) -> None:
        gradients = {model.number: model.as_vector(model.gradient) for model in self._models if model.gradient}
        self._note("pass", forwards=self._forwards, gradients=gradients)
        self._forwards, self._unclipped, self._waiting = [], {}, []
        self._has_trained = self._has_new_gradient = True
        for model in self._models:
            model.gradient = {}

    # --- updates ------------------------------------------------------------------------------------------------------

    def _clipping(self, *arguments: Any, **named: Any) -> None:
        for model in self._models:
            for weight in model.trained.values():
                if weight.grad is not None:
                    self._unclipped.setdefault(id(weight), weight.grad.detach().clone())

    def _updated_by(self, optimizer: Any) -> list[_Model]:
        own = {id(weight) for group in optimizer.param_groups for weight in group["params"]}
        return [model for model in self._models if own & set(map(id, model.trained.values()))]

    def _before_step(self, optimizer: Any, arguments: Any, named: Any) -> None:
        models = self._updated_by(optimizer)
        if not models:
            return
        for group in optimizer.param_groups:
            for weight in group["params"]:
                self._start.setdefault(id(weight), (weight, weight.detach().clone()))
        self._note_optimized(optimizer, models[0])
        if self._fingerprints:
            self._note("fingerprints", states=torch.cat(self._fingerprints))
            self._fingerprints = []
        if self._has_new_gradient:  # otherwise this is a second optimizer for the same update
            model = models[0]
            gradients = {name: self._unclipped.get(id(it), it.grad) for name, it in model.trained.items()}
            sign = -1 if optimizer.param_groups[0].get("maximize") else 1
            numbers = [each.number for each in models]
            sizes = {name: weight.numel() for name, weight in model.trained.items()}
            self._note("update", models=numbers, sizes=sizes, gradient=sign * model.as_vector(gradients))

    def _note_optimized(self, optimizer: Any, model: _Model) -> None:
        """Records the trainable parameters of this optimizer, and whether each has a gradient."""
        names = {id(weight): name for name, weight in model.module.named_parameters()}
        has_gradient: dict[str, bool] = {}
        for group in optimizer.param_groups:
            for weight in group["params"]:
                # A script may use the head's weight without calling the head, so only its shape identifies it.
                is_head = weight.ndim == 2 and len(weight) == model.module.config.vocab_size
                if weight.requires_grad and (id(weight) in names or is_head):
                    name = names.get(id(weight), "lm_head.weight")
                    has_gradient[name] = has_gradient.get(name) or (weight.grad is not None and bool(weight.grad.any()))
        update = self._updates if self._has_new_gradient else self._updates - 1
        self._note("optimized", update=update, has_gradient=has_gradient)

    def _after_step(self, optimizer: Any, arguments: Any, named: Any) -> None:
        models = self._updated_by(optimizer)
        if not models:
            return
        if self._has_new_gradient:
            self._updates += 1
        self._has_new_gradient = False
        with self._paused():
            self._noise = self._noise or self._calibrated(models[0])
            self._set_weights(models[0], self._noise)
            self._note("weights", weights=models[0].dense_weights())
        is_enough = self._batches >= ENOUGH_BATCHES and self._responses >= ENOUGH_RESPONSES
        if self._updates >= MOST_UPDATES or (self._updates >= ENOUGH_UPDATES and is_enough):
            self._finish()
        self._write()

    @contextmanager
    def _paused(self) -> Iterator[None]:
        self._is_paused = True
        with torch.no_grad():
            yield
        self._is_paused = False

    def _set_weights(self, model: _Model, noise: float) -> None:
        """The first weights, with noise on the matrices of the layer. It is the same on all ranks."""
        for weight, start in self._start.values():
            weight.copy_(start)
        for name, weight in model.trained.items():
            if name.startswith("layers.") and weight.ndim == 2 and id(weight) in self._start:
                numbers = torch.Generator().manual_seed(zlib.crc32(f"{name} {self._updates}".encode()))
                weight.add_(noise * torch.randn(weight.shape, generator=numbers, device="cpu").to(weight))

    def _calibrated(self, model: _Model) -> float:
        """The noise on the weights that moves the last hidden states by `NOISE`. LoRA needs more than full weights."""
        size = model.module.config.vocab_size
        ids = (torch.arange(4 * size, device=model.module.norm.weight.device) * 7 % size).view(-1, size // 4)

        def states(noise: float) -> Any:
            self._set_weights(model, noise)
            return model.module(input_ids=ids, use_cache=False)[0]

        start, noise = states(0.0), 0.01
        for _ in range(8):
            moved = (states(noise) - start).norm(dim=-1).mean().item()
            if moved > 0:
                noise *= (NOISE / moved) ** 0.6
        return noise


_recorder: _Recorder | None = None
if os.path.isdir(MODEL):  # only the copy that `minrl audit` has made records
    _recorder = _Recorder()
    _recorder.install()
