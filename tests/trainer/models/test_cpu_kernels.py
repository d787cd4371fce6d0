"""The replaced kernels give the products and gradients of PyTorch's own."""

import subprocess
import sys

import pytest
import torch

from minrl.trainer.models import cpu_kernels
from minrl.trainer.models.cpu_kernels import _has_bfloat16_kernels, use_fast_cpu_kernels

pytestmark = pytest.mark.both_environments


@pytest.mark.skipif(_has_bfloat16_kernels(), reason="this processor keeps PyTorch's own kernels")
@pytest.mark.parametrize(
    "product",
    [
        torch.mm,
        lambda a, b: a @ b.repeat(1, 300),
        lambda a, b: torch.addmm(a, a, b, alpha=0.5),
        lambda a, b: torch.bmm(a[None], b[None]),
    ],
    ids=["mm", "in parts", "addmm", "bmm"],
)
def test_products_are_the_rounded_exact_ones_and_float32_is_not_rounded(product):
    a, b = torch.randint(-50, 50, (2, 64, 64), generator=torch.Generator().manual_seed(0))
    exact = product(a.double(), b.double())
    use_fast_cpu_kernels(torch.bfloat16, torch.device("cpu"))
    torch.testing.assert_close(product(a.bfloat16(), b.bfloat16()), exact.bfloat16(), rtol=0, atol=0)
    torch.testing.assert_close(product(a.float(), b.float()), exact.float(), rtol=0, atol=0)
    with pytest.raises(RuntimeError):
        product(a.bfloat16(), b.float())


@pytest.mark.skipif(not torch.backends.mkldnn.is_available(), reason="this build of PyTorch has no oneDNN")
@pytest.mark.parametrize(
    ("product", "uses_onednn"),
    [
        (lambda x, weight, bias: x @ weight.t(), True),
        (torch.nn.functional.linear, True),
        (lambda x, weight, bias: torch.addmm(x, x, weight), True),
        (lambda x, weight, bias: x[:, ::2] @ weight[:, :128].t().contiguous(), True),
        (lambda x, weight, bias: torch.addmm(bias, x, weight, alpha=2), True),
        (lambda x, weight, bias: x[:2] @ weight, False),
    ],
    ids=["mm", "linear", "addmm", "rows with gaps", "a factor", "small"],
)
def test_onednn_gives_the_exact_products_and_gradients_of_whole_numbers(product, uses_onednn, monkeypatch):
    calls, linear = [], cpu_kernels._onednn_linear
    monkeypatch.setattr(cpu_kernels, "_is_onednn_faster", lambda: True)
    monkeypatch.setattr(cpu_kernels, "_onednn_linear", lambda *operands: calls.append(1) or linear(*operands))
    use_fast_cpu_kernels(torch.float32, torch.device("cpu"))
    x, weight, upstream = torch.randint(-9, 9, (3, 256, 256), generator=torch.Generator().manual_seed(0))

    def compute(dtype):
        inputs = [tensor.to(dtype).requires_grad_() for tensor in (x, weight, weight[0])]
        output = product(*inputs)
        gradients = torch.autograd.grad(output, inputs[:2], upstream[: len(output)].to(dtype))
        return [tensor.double() for tensor in (output, *gradients)]

    torch.testing.assert_close(compute(torch.float32), compute(torch.float64), rtol=0, atol=0)
    assert bool(calls) == uses_onednn


MANY_SIZES = """
import psutil, torch
from minrl.trainer.models.cpu_kernels import multiply_by_weight, pack_weight

weight, process = pack_weight(torch.ones(256, 256)), psutil.Process()
for rows in range(1000, 0, -1):
    multiply_by_weight(torch.ones(rows, 256), weight)
    if rows == 900:
        before = process.memory_info().rss
print((process.memory_info().rss - before) // 2**20)
"""


@pytest.mark.long
def test_products_of_many_sizes_do_not_fill_the_memory() -> None:
    growth_mib = int(subprocess.run([sys.executable, "-c", MANY_SIZES], capture_output=True, check=True).stdout)
    assert growth_mib < 50
