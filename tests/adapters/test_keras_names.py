"""Keras numbers its layers through a whole thread. The names of a job's tensors must not depend on that."""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from unittest import mock

import pytest

from fedjob_client._host.clients import HostedClients
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from tests.support.hosted import a_host_config, trained


def steps(clients, index):
    """Return a client's initial model and two updates. As in the program, calls have a thread of their own."""
    with ThreadPoolExecutor(1) as worker:

        def call(function, number):
            return worker.submit(clients.call, index, function, step=(number, 0)).result()

        first = call(lambda job: job.trainer.init(5), 0)
        updates = [call(partial(trained, first, number), number) for number in (1, 2)]
    return {name: array.tobytes() for name, array in first.items()}, updates


@pytest.mark.parametrize("exclude", [[], ["*dense_2/*"]], ids=["shared", "personal"])
@pytest.mark.parametrize("trainer", ["InTorch", "NetForEachCall", "NetOfTheConstructor"])
def test_a_host_and_a_process_have_the_same_tensors(tmp_path, trainer, exclude):
    config = a_host_config(f"tests.adapters.keras_trainers:{trainer}", model={"name": "own", "exclude": exclude})
    with mock.patch.dict(os.environ):
        single = [steps(load_job(config.of_client(at), Settings(state_dir=tmp_path / "a")), at) for at in (0, 1)]
        host = HostedClients(config, Settings(state_dir=tmp_path / "b"))
        assert [steps(host, at) for at in (0, 1)] == single
    first, updates = single[0]
    assert any(name.endswith("sequential/dense_1/kernel") for name in first)
    assert any("dense_2" in name for name in first) == (not exclude)
    assert all(any(any(bits) for bits in update.values()) for update in updates)
