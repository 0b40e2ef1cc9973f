"""CUDA's memory-efficient attention on the second device, computed by the CPU's fused kernel.

As on CUDA, its backward pass is deterministic only in PyTorch's strict mode. In the other modes, the last bits vary.
"""

import secrets
import warnings

import torch

aten = torch.ops.aten
WARNS = 1
STRICT = 2


def register():
    """Add the kernels. They last as long as the returned object."""
    library = torch.library.Library("aten", "IMPL")
    library.impl("_scaled_dot_product_efficient_attention", _forward, "PrivateUse1")
    library.impl("_scaled_dot_product_efficient_attention_backward", _backward, "PrivateUse1")
    return library


def _forward(query, key, value, bias, needs_sums, dropout=0.0, is_causal=False, *, scale=None):
    inputs = [tensor.contiguous() for tensor in (query, key, value)]
    kernel = aten._scaled_dot_product_flash_attention_for_cpu
    output, sums = kernel(*inputs, dropout, is_causal, attn_mask=bias, scale=scale)
    seed = torch.zeros((), dtype=torch.int64)
    return output, sums, seed, seed.clone()


def _backward(
    gradient, query, key, value, bias, output, sums, seed, offset, dropout, wanted, is_causal=False, *, scale=None
):
    inputs = [tensor.contiguous() for tensor in (query, key, value)]
    kernel = aten._scaled_dot_product_flash_attention_for_cpu_backward
    of_query, of_key, of_value = kernel(
        gradient, *inputs, output, sums, dropout, is_causal, attn_mask=bias, scale=scale
    )
    mode = torch.get_deterministic_debug_mode()
    if mode == WARNS:
        warnings.warn("Memory Efficient attention defaults to a non-deterministic algorithm.", stacklevel=1)
    if mode != STRICT:
        noise = torch.rand(of_query.shape, generator=torch.Generator().manual_seed(secrets.randbits(32)))
        of_query *= (1 + noise * 2**-20).to(of_query.device)
    return of_query, of_key, of_value, None
