"""A trainer with a privacy library gets random numbers that the server cannot know."""

import importlib
import random
import sys
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client import randomness
from fedjob_client._training.training import trained
from fedjob_client.randomness import seed_training
from fedjob_client.trainer import TrainConfig


@pytest.mark.parametrize(("library", "is_secret"), [("diffprivlib", True), ("other_library", False)])
def test_a_library_that_a_training_imports_decides_about_the_seed(library, is_secret, tmp_path, monkeypatch):
    (tmp_path / f"{library}.py").touch()
    monkeypatch.syspath_prepend(tmp_path)

    def train(_params, config):
        seed_training(config.seed)
        importlib.import_module(library)
        del sys.modules[library]
        return config.seed, random.random(), np.random.random()  # noqa: NPY002 - as libraries do

    first, second = (trained(SimpleNamespace(train=train), {}, TrainConfig(round=1, seed=5)) for _ in range(2))
    assert [one != other for one, other in zip(first, second, strict=True)] == [is_secret] * 3


def test_an_import_in_another_thread_skips_no_finder_when_a_watcher_leaves():
    finders = list(sys.meta_path)
    with randomness._after_import(["absent"], lambda: None):
        importing = iter(sys.meta_path)  # as importlib walks the list
        next(importing)
    assert list(importing) == finders == sys.meta_path
