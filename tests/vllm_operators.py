"""Plain PyTorch for the compiled operators of vLLM's CPU platform. Only `tests.vllm_on_cpu` imports this file."""

from dataclasses import replace

import torch
from triton.runtime import interpreter
from vllm import _cpu_ops as ops
from vllm.model_executor.layers import utils as linear_layers
from vllm.model_executor.layers.fused_moe.experts import cpu_moe
from vllm.platforms.cpu import CpuPlatform
from vllm.v1.sample.ops import topk_topp_sampler


def replace_cpu_operators():
    torch.ops._C.init_cpu_memory_env = lambda nodes: None
    linear_layers.check_cpu_sgl_kernel = lambda *_: False
    ops.cpu_attn_get_scheduler_metadata = lambda **_: None
    ops.cpu_attn_reshape_and_cache = write_to_cache
    ops.cpu_attention_with_kv_cache = attend_to_cache
    topk_topp_sampler.apply_top_k_top_p_cpu = topk_topp_sampler.apply_top_k_top_p_pytorch
    cpu_moe.cpu_prepack_moe_weight = lambda weight, isa: weight
    cpu_moe.cpu_fused_moe = apply_experts
    _keep_asynchronous_scheduling()
    _speed_up_interpreter()


def _keep_asynchronous_scheduling():
    update_config = CpuPlatform.check_and_update_config

    def update_all_but_scheduling(config):
        is_asynchronous = config.scheduler_config.async_scheduling
        update_config(config)
        config.scheduler_config.async_scheduling = is_asynchronous

    CpuPlatform.check_and_update_config = staticmethod(update_all_but_scheduling)


def _speed_up_interpreter():
    """Triton patches its language at each call of a function, and computes each integer operation again in 64 bits."""
    patch_language, get_dtype, patched, dtypes = interpreter._patch_lang, interpreter._get_np_dtype, set(), {}

    def patch_once(function):
        if function not in patched:
            patched.add(function)
            patch_language(function)
        return interpreter._LangPatchScope()  # with nothing to undo

    def get_cached_dtype(dtype):
        name = dtype.scalar.name
        if name not in dtypes:
            dtypes[name] = get_dtype(dtype)
        return dtypes[name]

    interpreter._patch_lang, interpreter._get_np_dtype = patch_once, get_cached_dtype
    builder = interpreter.interpreter_builder
    builder.options = replace(builder.options, sanitize_overflow=False)


def write_to_cache(key, value, key_cache, value_cache, slots, *_, **__):
    """A cache is [blocks, heads, tokens in a block, head size]. Padding has negative slots."""
    [tokens] = torch.where(slots[: len(key)] >= 0)
    blocks, offsets = slots[tokens] // key_cache.shape[2], slots[tokens] % key_cache.shape[2]
    key_cache[blocks, :, offsets] = key[tokens]
    value_cache[blocks, :, offsets] = value[tokens]


def attend_to_cache(*, query, key_cache, value_cache, output, query_start_loc, seq_lens, block_table, **options):
    """Causal attention of each request's new tokens, which are the last of its `seq_lens` tokens."""
    assert options["causal"]
    assert not options["softcap"]
    assert options["s_aux"] is options["alibi_slopes"] is None
    starts, window = query_start_loc.tolist(), options["sliding_window"]
    for start, end, length, blocks in zip(starts, starts[1:], seq_lens.tolist(), block_table.long(), strict=False):
        used = blocks[: length // key_cache.shape[2] + 1]
        keys, values = (cache[used].transpose(0, 1).flatten(1, 2)[:, :length] for cache in (key_cache, value_cache))
        distances = torch.arange(length - end + start, length)[:, None] - torch.arange(length)
        is_visible = (distances >= 0) & (distances < (window if window > 0 else length))
        output[start:end] = torch.nn.functional.scaled_dot_product_attention(
            query[start:end].transpose(0, 1), keys, values, is_visible, scale=options["scale"], enable_gqa=True
        ).transpose(0, 1)


def apply_experts(output, x, gate_up, down, gate_up_bias, down_bias, weights, experts, activation, *_):
    """`experts` and `weights` are [tokens, experts of a token]."""
    assert activation == "silu"
    assert gate_up_bias is down_bias is None
    gate, up = torch.einsum("teoi,ti->teo", gate_up[experts], x).chunk(2, dim=-1)
    hidden = torch.nn.functional.silu(gate) * up
    output.copy_(torch.einsum("teoi,tei,te->to", down[experts], hidden, weights.to(x.dtype)))
