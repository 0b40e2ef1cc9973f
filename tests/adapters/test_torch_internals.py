"""A version of PyTorch whose private names have changed is refused, and only by the features that need them."""

import pytest
import torch

from fedjob_client import randomness
from fedjob_client.errors import SettingsError
from fedjob_client.torch import _attention
from fedjob_client.torch._internals import Feature, require
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE
from tests.adapters import split_trainers
from tests.adapters.test_torch_steps import trained


@pytest.fixture(autouse=True)
def _unchecked():
    require.cache_clear()


@pytest.mark.parametrize("feature", Feature)
def test_the_installed_version_passes_without_drawing_random_numbers(feature):
    before = torch.get_rng_state()
    with torch.inference_mode():
        require(feature)
    assert torch.equal(torch.get_rng_state(), before)


@pytest.mark.parametrize(
    ("owner", "name", "changed", "named"),
    [
        (torch.nn.Module, "register_forward_hook", lambda *_: None, "Module._forward_hooks"),
        (torch.Tensor, "register_hook", lambda *_: None, "Tensor._backward_hooks"),
        (torch.Tensor, "_version", 0, "Tensor._version"),
    ],
)
def test_a_trainer_refuses_a_name_that_has_lost_its_meaning(monkeypatch, owner, name, changed, named):
    monkeypatch.setattr(owner, name, changed)
    with pytest.raises(SettingsError, match=f"relies on {named}, which PyTorch .* install a version"):
        trained()


def test_ranks_are_refused_before_they_start(monkeypatch):
    monkeypatch.delattr(torch.nn.parallel.DistributedDataParallel, "_remove_autograd_hooks")
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    with pytest.raises(SettingsError, match=r"splits_batches relies on .*_remove_autograd_hooks"):
        trained(split_trainers.Net)


def test_secret_noise_refuses_another_layout_of_the_generator(monkeypatch):
    randomness._scrambled(torch.Generator())
    monkeypatch.setattr(randomness, "TWISTER", slice(16, 16 + 624 * 8))
    randomness._check_twister.cache_clear()
    with pytest.raises(SettingsError, match="layout of the generator's state"):
        randomness._scrambled(torch.Generator())


def test_the_installed_version_lets_us_step_in_before_the_kernels_of_attention(monkeypatch):
    """The CPU's fused kernel stands in for those of CUDA."""
    assert all(hasattr(torch.ops.aten, name) for name in _attention.BACKWARD_PASSES)
    values = torch.rand(1, 2, 4, 8, requires_grad=True)

    def gradient():
        attended = torch.nn.functional.scaled_dot_product_attention(values, values, values, is_causal=True, scale=2)
        return torch.autograd.grad(attended.sum(), values)[0]

    expected = gradient()
    monkeypatch.setattr(_attention, "BACKWARD_PASSES", ["_scaled_dot_product_flash_attention_for_cpu_backward"])
    monkeypatch.setattr(torch.Tensor, "is_cuda", True)
    kernels = _attention._StrictKernels()
    try:
        assert torch.equal(gradient(), expected)
        assert kernels.devices == {values.device}
    finally:
        kernels._library._destroy()
