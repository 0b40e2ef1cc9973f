"""Generators in a job that starts from another's model."""

import random
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._lifecycle.generators import current_states
from fedjob_client._lifecycle.reseeding import reseeded

KINDS = [random.Random, np.random.RandomState, np.random.default_rng]


@pytest.mark.parametrize("kind", KINDS)
def test_equal_generators_stay_equal_and_differ_between_jobs(kind):
    def drawn(job_seed):
        trainer = SimpleNamespace(order=kind(3))
        with reseeded(trainer, job_seed):
            return trainer.order.random()

    assert drawn(1) == drawn(1)
    assert len({drawn(1), drawn(2), kind(3).random()}) == 3


@pytest.mark.parametrize("kind", KINDS)
def test_a_generator_that_a_training_does_not_use_stays_as_it_was(kind):
    trainer = SimpleNamespace(split=kind(3), noise=random.SystemRandom())
    before = current_states()
    with reseeded(trainer, 1):
        assert current_states()["numpy"] != before["numpy"]
    assert current_states() == before
    assert trainer.split.random() == kind(3).random()
