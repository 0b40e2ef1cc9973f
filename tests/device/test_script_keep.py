"""The objects in a script's ``keep`` continue in a new process, also on another device."""

import random

import numpy as np
import pytest
import torch

from fedjob_client.errors import TrainerError
from fedjob_client.script._keep import KeptObjects
from tests.device.conftest import DEVICE

GPU = f"{DEVICE}:0"


def started(device):
    """Return the kept objects of a new script, and the body of its loop."""
    weight = torch.nn.Parameter(torch.ones(3, device=device))
    optimizer = torch.optim.Adam([weight], lr=0.1)
    schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, 5)
    sums = {"weights": torch.zeros(3, device=device)}
    generators = torch.Generator().manual_seed(1), np.random.default_rng(2), np.random.RandomState(3), random.Random(4)

    def step():
        noise = torch.rand(3, generator=generators[0]) + sum(generator.random() for generator in generators[1:])
        optimizer.zero_grad()
        (weight * noise.to(device)).sum().backward()
        optimizer.step()
        schedule.step()
        sums["weights"] += weight.detach()
        return sums["weights"].tolist()

    return KeptObjects([weight, optimizer, schedule, None, sums, *generators], device), step


@pytest.mark.parametrize("source", ["cpu", GPU])
@pytest.mark.parametrize("target", ["cpu", GPU])
def test_a_new_process_continues_where_the_old_one_was(source, target):
    old, old_step = started(source)
    first = old_step()
    new, new_step = started(target)
    new.restore(old.capture())
    for _ in range(2):
        assert new_step() == pytest.approx(old_step())
    old.restore({})
    assert old_step() == first


def test_an_object_that_would_come_back_as_a_copy_is_refused():
    with pytest.raises(TrainerError, match="holds a Linear; list that in keep itself"):
        KeptObjects([{"heads": [torch.nn.Linear(1, 1)]}], "cpu")
