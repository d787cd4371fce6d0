"""Plain PyTorch for the compiled operators of vLLM's CPU platform. Only `tests.vllm_on_cpu` imports this file."""

from dataclasses import replace
from functools import partial
from itertools import pairwise

import torch
from torch.nn import functional
from triton.runtime import interpreter
from vllm import _cpu_ops as ops
from vllm.forward_context import get_forward_context
from vllm.model_executor.layers import utils as linear_layers
from vllm.model_executor.layers.fused_moe.experts import cpu_moe
from vllm.model_executor.layers.mamba.ops.cpu import causal_conv1d, gdn_attention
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
    causal_conv1d.causal_conv1d_update_cpu_vec = convolve_next_tokens
    gdn_attention.register_cpu_gdn_attention_ops()
    torch.ops.vllm.cpu_gdn_attention_core = attend_linearly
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
    assert options["alibi_slopes"] is None
    starts, window, sinks = query_start_loc.tolist(), options["sliding_window"], options["s_aux"]
    for start, end, length, blocks in zip(starts, starts[1:], seq_lens.tolist(), block_table.long(), strict=False):
        used = blocks[: length // key_cache.shape[2] + 1]
        keys, values = (cache[used].transpose(0, 1).flatten(1, 2)[:, :length] for cache in (key_cache, value_cache))
        distances = torch.arange(length - end + start, length)[:, None] - torch.arange(length)
        mask = (distances >= 0) & (distances < (window if window > 0 else length))
        if sinks is not None:  # one more key, with a fixed score and no value
            keys, values = (functional.pad(tensor, (0, 0, 0, 1)) for tensor in (keys, values))
            scores = torch.where(mask, 0.0, -torch.inf).expand(len(sinks), -1, -1)
            mask = torch.cat([scores, sinks[:, None, None].expand(-1, end - start, 1)], dim=-1).to(query.dtype)
        output[start:end] = functional.scaled_dot_product_attention(
            query[start:end].transpose(0, 1), keys, values, mask, scale=options["scale"], enable_gqa=True
        ).transpose(0, 1)


def apply_experts(output, x, gate_up, down, gate_up_bias, down_bias, weights, experts, activation, *_):
    """`experts` and `weights` are [tokens, experts of a token]."""
    both = torch.einsum("teoi,ti->teo", gate_up[experts], x) + (0 if gate_up_bias is None else gate_up_bias[experts])
    if activation == "swigluoai":
        gate, up = both[..., ::2].clamp(max=7), both[..., 1::2].clamp(-7, 7)
        hidden = gate * torch.sigmoid(1.702 * gate) * (up + 1)
    else:
        gate, up = both.chunk(2, dim=-1)
        hidden = {"silu": functional.silu, "gelu_tanh": partial(functional.gelu, approximate="tanh")}[activation](
            gate
        ) * up
    results = torch.einsum("teoi,tei->teo", down[experts], hidden) + (0 if down_bias is None else down_bias[experts])
    output.copy_(torch.einsum("teo,te->to", results, weights.to(x.dtype)))


def convolve_next_tokens(x, states, weight, bias, activation, slots, *_):
    """`x` has one token of each request, and `states` [slots, channels, width - 1] the tokens before."""
    window = torch.cat([states[slots], x[..., None]], dim=-1)
    states[slots] = window[..., 1:]
    result = (window * weight).sum(-1) + (0 if bias is None else bias)
    return functional.silu(result) if activation else result


def attend_linearly(mixed_qkv, b, a, output, layer_name):
    """The gated delta rule of Qwen3.5, token by token."""
    context = get_forward_context()
    if context.attn_metadata is None:
        return
    layer = context.no_compile_layers[gdn_attention._resolve_layer_name(layer_name)]
    requests = context.attn_metadata[layer.prefix]
    assert requests.checkpoint is None or not any(requests.checkpoint.offsets)
    windows, memories = gdn_attention._conv_buffer_view(layer), gdn_attention._ssm_state_view(layer)
    decays, rates = (-layer.A_log.exp() * functional.softplus(a.float() + layer.dt_bias)).exp(), b.float().sigmoid()
    starts, weight = requests.non_spec_query_start_loc.tolist(), layer.conv1d.weight.flatten(1)
    for request, (start, end) in enumerate(pairwise(starts)):
        slot = int(requests.non_spec_state_indices_tensor[request])
        if requests.has_initial_state is not None and not requests.has_initial_state[request]:
            windows[slot], memories[slot] = 0, 0
        memory = memories[slot].float()
        for token in range(start, end):
            mixed = convolve_next_tokens(mixed_qkv[[token]], windows, weight, None, layer.activation, [slot])
            query, key, value = (part[0, 0].float() for part in layer.rearrange_mixed_qkv(mixed))
            query, key = (
                (part * (part.square().sum(-1, keepdim=True) + 1e-6).rsqrt()).repeat_interleave(
                    len(value) // len(part), 0
                )
                for part in (query, key)
            )
            memory *= decays[token, :, None, None]
            change = (value - torch.einsum("hk,hkv->hv", key, memory)) * rates[token, :, None]
            memory += key[:, :, None] * change[:, None]
            output[token] = torch.einsum("hk,hkv->hv", query, memory) / key.shape[-1] ** 0.5
        memories[slot] = memory
