"""The rules of CUDA on which the other tests rely. On a real card, these tests check the emulation's premises."""

import io
import pickle

import pytest
import torch
from torch.nn import functional

from tests.device.conftest import DEVICE


def test_devices_do_not_mix_but_for_numbers_and_subscripts():
    values = torch.arange(3.0, device=DEVICE)
    assert (values[torch.tensor([2, 1])] * torch.tensor(2.0)).tolist() == [4, 2]
    with pytest.raises(RuntimeError, match="same device"):
        values + torch.ones(3)
    with pytest.raises(TypeError, match="to numpy"):
        values.numpy()
    with pytest.raises(RuntimeError, match="generator"):
        values.normal_(generator=torch.Generator())


def test_it_has_its_own_random_numbers():
    torch.manual_seed(1)
    first = torch.rand(4, device=DEVICE).tolist()
    on_cpu = torch.rand(4).tolist()
    torch.manual_seed(1)
    assert torch.rand(4).tolist() == on_cpu != first
    assert torch.rand(4, device=DEVICE).tolist() == first
    assert torch.rand(4, device=DEVICE).tolist() != first


def test_a_module_keeps_its_parameters_when_it_moves():
    layer = torch.nn.Linear(2, 2)
    weight = layer.weight
    assert layer.to(DEVICE).weight is weight
    assert weight.device.type == DEVICE


def test_stored_tensors_name_their_device():
    values = torch.arange(3.0, device=DEVICE)
    file = io.BytesIO()
    torch.save(values, file)
    for loaded in (pickle.loads(pickle.dumps(values)), torch.load(io.BytesIO(file.getvalue()))):
        assert loaded.device.type == DEVICE
        assert loaded.tolist() == [0, 1, 2]


def test_mixed_precision_lowers_products_and_not_losses():
    values = torch.ones(2, 2, device=DEVICE)
    with torch.autocast(DEVICE, torch.float16):
        product = values @ values
        assert (product.dtype, functional.mse_loss(product, product).dtype) == (torch.float16, torch.float32)


def test_attention_is_fused():
    query = torch.rand(2, 2, 16, 8, requires_grad=True)
    (expected,) = torch.autograd.grad(functional.scaled_dot_product_attention(query, query, query).sum(), query)
    output = functional.scaled_dot_product_attention(*[query.to(DEVICE)] * 3)
    assert "EfficientAttention" in output.grad_fn.name()
    assert torch.allclose(torch.autograd.grad(output.sum(), query)[0], expected, rtol=1e-3, atol=1e-3)
