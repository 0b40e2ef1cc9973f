"""A large model passes between a client and its script through shared memory, which is reused and given back."""

import gc
import os
import sys

import numpy as np
import pytest

from fedjob_client._remote import shared_memory
from fedjob_client._remote.shared_memory import is_shared, shared_bytes
from tests.support.script_clients import script_clients

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Only Linux has anonymous files")
MIB = 1 << 20
SCRIPT = """\
import numpy as np
from fedjob_client import script

model = {"w": np.ones((VALUES // 1000, 1000), np.float32), "odd": np.zeros(3, np.float32), "wide": np.array(0.5)}
for epoch in script.rounds(model):
    model["w"] += epoch + 1
    model["wide"] *= 2
    epoch.report(num_examples=1)
"""


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(shared_memory, "_files", {})
    with script_clients(tmp_path) as start:
        yield lambda values: start(SCRIPT.replace("VALUES", str(values)))
    for file in shared_memory._files.values():
        os.close(file.descriptor)


def used_bytes():
    return os.fstat(shared_memory.create()).st_blocks * 512


def test_a_result_stays_as_it_is_while_any_view_of_it_is_alive(start):
    client = start(1_000_000)
    row = client.train(1).delta["w"][-1]
    for number in range(2, 6):
        delta = client.train(number).delta
        assert is_shared(delta["w"])
        assert (set(delta["w"].flat), delta["wide"]) == ({number}, 0.5)
        del delta
    assert set(row) == {1}
    assert used_bytes() < 3.5 * 4_000_000  # the base, the first result, and one slot for all others


def test_a_free_slot_of_another_size_gives_its_memory_back(start):
    start(1000)
    shared_bytes(40 * MIB).fill(1)
    assert used_bytes() >= 40 * MIB
    shared_bytes(2 * MIB).fill(1)
    assert used_bytes() < 8 * MIB


def test_slots_that_only_garbage_holds_are_reused(start, request):
    start(1000)
    gc.disable()
    request.addfinalizer(gc.enable)
    for _ in range(5):
        cycle = [shared_bytes(64 * MIB)]
        cycle[0][:MIB] = 1
        cycle.append(cycle)
        del cycle
    assert used_bytes() < 3 * MIB


def test_without_shared_memory_the_arrays_are_sent(start, monkeypatch):
    monkeypatch.delattr(os, "memfd_create")
    delta = start(1_000_000).train(2).delta
    assert not is_shared(delta["w"])
    assert np.all(delta["w"] == 2)


@pytest.mark.slow
def test_a_script_keeps_no_copy_of_a_large_model_and_starts_again_if_that_is_needed(start):
    client = start(17_000_000)
    (first_process,) = client.processes()
    client.train(1)
    assert np.all(client.trainer.init(0)["w"] == 1)
    assert client.processes() != [first_process]
