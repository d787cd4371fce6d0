"""The check of a custom loss: possible inputs, padding, and tensors on the wrong device."""

from collections.abc import Callable
from pathlib import Path

import pytest
import torch

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.algorithm import smoke_test
from minrl.trainer.algorithm.smoke_test import check_custom_functions, learns_without_advantage
from minrl.trainer.trial.preflight import check_custom_algorithm
from minrl.trainer.trial.run import run_trial

HEAD = """import numpy as np
import torch
from minrl import compares_responses
TABLE = torch.ones(64)

{decorator}
def loss(batch):
    x, old, mask, T = batch.logprobs, batch.old_logprobs, batch.mask, batch.mask.shape[1]
    plain = -batch.advantages * (x - old).exp()
"""
DIVIDED = """
def divided(batch):
    plain, logged = loss(batch)
    return plain / batch.mask, {"seen": logged["seen"] / batch.mask, "fill": batch.mask.mean(-1)}
"""
LINE = len(HEAD.splitlines()) + 1
Write = Callable[..., AlgorithmConfig]


@pytest.fixture
def write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Write:
    """Writes a loss that ends with this line."""
    monkeypatch.chdir(tmp_path)
    smoke_test.warn_once.cache_clear()

    def algorithm(line: str, decorator: str = "") -> AlgorithmConfig:
        (tmp_path / "idea.py").write_text(f"{HEAD.format(decorator=decorator)}    {line}\n")
        return AlgorithmConfig(loss="idea:loss")

    return algorithm


def test_the_test_batch_has_valid_loss_inputs(write: Write) -> None:
    possible = (
        "every = torch.stack([x, old, batch.ref_logprobs]); assert (every <= 0).all(); "
        "assert not (every * (1 - mask)).any() and not (batch.advantages * (1 - mask)).any(); "
        "assert mask[:, 0].all() and (mask.diff() <= 0).all() and every.dtype == torch.float32; "
        "return plain + (1e-6 - old).log() + (1e-6 - batch.ref_logprobs).log()"
    )
    check_custom_functions(write(possible), (4,))


@pytest.mark.parametrize(
    "line",
    [
        "return plain * torch.tensor(0.5) + torch.where(x < -1, x, torch.tensor(0.0))",
        "return plain[torch.arange(len(x))][:, np.arange(T)]",
        "return plain * TABLE[:T].to(x.device) * TABLE[:T].to(x) * TABLE[:T].type_as(x)",
        "return plain * TABLE[:T].to(device=x.device) * TABLE[:T].to('cpu').to(x.device, non_blocking=True)",
        "return plain * x.new_ones(T) * x.new_tensor([1.0]) * torch.ones_like(x) * torch.full_like(x, 2)",
        "return plain * torch.ones(T, device=x.device) * torch.ones(T, device=x.device.type)",
        "return plain * torch.as_tensor(np.exp(x.detach().cpu().numpy()), device=x.device)",
        "return plain * torch.from_numpy(mask.numpy(force=True)).to(x.device, torch.float32)",
        "return plain * (TABLE[:T].cuda() if x.is_cuda else TABLE[:T])",
        "return plain * TABLE[: mask.sum().long() * 0 + T].expand_as(x).to(x.device)",
        "w = torch.zeros_like(x); w[:] = TABLE[:T]; w[mask.cpu() > 0] = 2.0; return plain * w",
        "w = torch.empty_like(x).copy_(TABLE[:T]); return plain * w.type(x.dtype).double().float()",
        "return plain * torch.tensor([row.sum() for row in mask]).to(x.device)[:, None]",
        "a = batch.advantages; a *= 2; return -a * x",
        "return -x * (x < -5)",
    ],
)
def test_what_works_on_a_gpu_passes(write: Write, line: str, caplog: pytest.LogCaptureFixture) -> None:
    check_custom_functions(write(line), (4,), on_gpu=True)
    assert not caplog.messages


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("return plain * torch.ones(T)", "device="),
        ("return plain * TABLE[:T]", "device="),
        ("return plain * torch.Tensor([2.0])", "device="),
        ("return plain * torch.from_numpy(np.ones(T, 'f'))", "device="),
        ("return plain * mask.cpu()", "device="),
        ("return plain * mask.type(torch.FloatTensor)", "device="),
        ("return plain * torch.arange(mask.sum() * 0 + T)", "device="),
        ("return plain * TABLE[mask.long()].to(x.device)", "device="),
        ("return plain.gather(1, torch.arange(T).expand(len(x), T))", "device="),
        ("return plain * torch.stack([torch.tensor(1.0), mask.max()]).sum()", "device="),
        ("total = torch.tensor(0.0); total += mask.max(); return plain * total", "device="),
        ("return plain * float(mask.numpy().max())", ".cpu().numpy()"),
        ("return plain * float(np.asarray(mask).max())", ".cpu().numpy()"),
    ],
)
def test_mixed_devices_are_rejected_for_a_gpu_with_their_line(write: Write, line: str, advice: str) -> None:
    with pytest.raises(ConfigError, match=f"idea.py, line {LINE}:") as error:
        check_custom_functions(write(line), (4,), on_gpu=True)
    assert advice in str(error.value)


def test_a_result_on_the_cpu_is_rejected_for_a_gpu(write: Write) -> None:
    with pytest.raises(ConfigError, match="returns a tensor on the CPU"):
        check_custom_functions(write("return plain.cpu()"), (4,), on_gpu=True)


def test_for_a_cpu_mixed_devices_are_one_warning(write: Write, caplog: pytest.LogCaptureFixture) -> None:
    write("return plain * torch.ones(T)")
    for seed in (0, 1):
        check_custom_algorithm(compose(["algorithm.loss=idea:loss", f"seed={seed}"]))
    [warning] = caplog.messages
    assert f"line {LINE}" in warning
    with pytest.raises(ConfigError, match=f"line {LINE}"):
        check_custom_algorithm(compose(["algorithm.loss=idea:loss", "resources.gpus=1"]))


@pytest.mark.parametrize(
    "line",
    [
        "return plain + ((-x.expm1()).log() * mask).sum(-1, keepdim=True)",
        "return plain + (x.sum(-1, keepdim=True) / mask).where(mask > 0, 0.0)",
    ],
)
def test_padding_that_spoils_tokens_is_rejected(write: Write, line: str) -> None:
    with pytest.raises(ConfigError, match=r"because of padding: batch\.mask"):
        check_custom_functions(write(line), (4,))


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("return plain.mean(-1)", "depends on its padding"),
        ("return plain - (-x.expm1()).log()", "log-probability 0"),
        ("return plain + (x - batch.ref_logprobs).square().sqrt()", "first update"),
    ],
)
def test_a_loss_that_fails_only_on_some_inputs_gets_a_warning(
    write: Write, line: str, cause: str, caplog: pytest.LogCaptureFixture
) -> None:
    check_custom_functions(write(line), (4,), on_gpu=True)
    [warning] = caplog.messages
    assert cause in warning


def test_random_numbers_need_the_decorator_that_seeds_them(write: Write) -> None:
    with torch.random.fork_rng(), pytest.raises(ConfigError, match="random numbers, put @compares_responses"):
        check_custom_functions(write("return plain * torch.rand_like(x)"), (4,))


def test_nan_on_padding_is_no_gradient_without_an_advantage(write: Write) -> None:
    assert not learns_without_advantage(write("return plain / mask"))


@pytest.mark.parametrize("decorator", ["", "@compares_responses"])
def test_a_loss_that_is_nan_on_padding_trains_like_one_that_is_not(
    write: Write, decorator: str, tiny_config: Callable[..., TrialConfig], bases_dir: Path, tmp_path: Path
) -> None:
    """Division by the mask changes no token. On padding, it gives NaN in the loss, its gradient and the metric."""
    write(f"return plain, {{'seen': x}}\n\n{decorator}{DIVIDED}", decorator)
    found = []
    for name in ("loss", "divided"):
        config = tiny_config(f"algorithm.loss=idea:{name}", "trainer.steps=2", "rollout.temperature=1.5")
        check_custom_algorithm(config)
        *_, status = run_trial(config, TrialIdentity("s", name, 0, "0" * 16), tmp_path / name, bases_dir, None)
        assert status.state == "done"
        found.append(TrialRecord(tmp_path / name).metric_lines()[-1].metrics)
    assert found[1]["actor/fill"] < 1, "the batches must have padding"
    for key in ("actor/grad_norm", "actor/pg_loss", "actor/seen", "rollout/kl_k3"):
        assert found[1][key] == found[0][key] != 0
