"""A training on the device repeats its bits, or its process knows why not."""

import warnings

import pytest
import torch
from torch.nn import functional

from fedjob_client._reproducibility import nondeterminism
from fedjob_client.torch import _attention, reproducible
from tests.device.conftest import DEVICE


@pytest.fixture(autouse=True)
def _no_causes(monkeypatch):
    monkeypatch.setattr(nondeterminism, "_causes", set())


def gradient(compute, dtype=torch.float32):
    torch.manual_seed(0)
    values = torch.randn(1, 2, 512, 8, device=DEVICE, dtype=dtype, requires_grad=True)
    compute(values).square().sum().backward()
    return values.grad


def attention(values):
    return functional.scaled_dot_product_attention(values, values, values)


def pooling(values):
    return functional.adaptive_avg_pool2d(values, 3)


@pytest.mark.parametrize("dtype", [torch.float32, torch.float16])
def test_attention_repeats_its_bits(dtype):
    with reproducible():
        assert torch.equal(gradient(attention, dtype), gradient(attention, dtype))
    assert nondeterminism.causes() == []
    assert not torch.are_deterministic_algorithms_enabled()
    assert torch.backends.cuda.cudnn_sdp_enabled()


def test_an_operation_without_a_deterministic_kernel_runs_and_is_named_although_warnings_are_silenced():
    warnings.simplefilter("ignore")
    with reproducible():
        assert gradient(lambda values: attention(pooling(values).repeat(1, 1, 1, 8))).any()
    (cause,) = nondeterminism.causes()
    assert "adaptive_avg_pool2d_backward" in cause


def test_attention_is_named_in_a_version_with_other_kernels(monkeypatch):
    _attention._strict_kernels()._library._destroy()
    monkeypatch.setattr(_attention, "BACKWARD_PASSES", ("_renamed",))
    _attention._strict_kernels.cache_clear()
    try:
        with reproducible():
            gradient(attention)
    finally:
        _attention._strict_kernels.cache_clear()
    assert nondeterminism.causes() == ["Memory Efficient attention defaults to a non-deterministic algorithm"]


def test_settings_against_determinism_are_named(monkeypatch):
    monkeypatch.setattr(torch.backends.cudnn, "benchmark", True)
    with reproducible():
        torch.set_deterministic_debug_mode("default")
    turned_off, timed = nondeterminism.causes()
    assert "algorithms off" in turned_off
    assert "cudnn.benchmark" in timed


def test_other_warnings_are_shown():
    with pytest.warns(UserWarning, match="mine"), reproducible():
        warnings.warn("mine", stacklevel=1)
