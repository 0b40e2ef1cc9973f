"""A module that is loaded and subtracted in blocks gives the same bits as one tensor at a time."""

import pytest
import torch
from torch import nn

from fedjob_client import script
from fedjob_client.errors import TrainerError
from fedjob_client.torch import _blocks
from fedjob_protocol._numerics.packed_arrays import as_packed
from tests.adapters.driven_scripts import OneClientJob

SHAPES = {"e": (2, 3), "a": (), "d": (3, 2), "c": (5, 7), "b": (4,), "f": (2, 3)}


def replace(model):
    model["d"] = nn.Parameter(model["d"].detach().clone())


def transpose_memory(model):
    for name in "cd":
        model[name].data = model[name].data.T.contiguous().T


def share_memory(model):
    model["f"].data = model["e"].data


def resize(model):
    model["e"].data = model["e"].data.reshape(3, 2)


def run(change, *, packs=True, shapes=SHAPES):
    def own():
        torch.manual_seed(0)
        model = nn.ParameterDict({name: torch.randn(shape) for name, shape in shapes.items()})
        for epoch in script.rounds(model):
            change(model)
            for name in shapes:
                model[name].data += torch.randn(model[name].shape)
            epoch.report(1)

    return OneClientJob(share=0.5, packs=packs).run(own, "t1 t2 t3")


@pytest.mark.parametrize(
    ("change", "shapes", "are_packed"),
    [
        (nn.Module.train, SHAPES, [True, True, True]),
        (replace, SHAPES, [True, True, True]),
        (transpose_memory, SHAPES, [True, True, True]),
        (share_memory, SHAPES, [True, False, False]),
        (nn.Module.bfloat16, SHAPES, [False, False, False]),
        (nn.Module.train, SHAPES | {"g": (0, 2)}, [False, False, False]),
    ],
)
def test_blocks_change_no_bit(monkeypatch, change, shapes, are_packed):
    monkeypatch.setattr(_blocks, "BLOCK_BYTES", 48)  # a and b, c alone, d and e, f
    job = run(change, shapes=shapes)
    assert [as_packed(result.change.delta) is not None for result in job.results.values()] == are_packed
    assert job.outcome() == run(change, packs=False, shapes=shapes).outcome()


def test_another_shape_of_the_same_size_is_refused():
    with pytest.raises(TrainerError, match="resized a tensor"):
        run(resize)
