"""The GPUs of a machine are divided among its client processes."""

import json
from types import SimpleNamespace

import pytest

from fedjob_protocol._runtime import gpu_driver
from fedjob_protocol._runtime.gpu_driver import visible_gpus
from fedjob_protocol._runtime.gpu_pool import GpuPool, trial_variables


@pytest.fixture
def machine(monkeypatch):
    def having(kinds):
        """Let the driver show a GPU for each letter, which is its type."""
        answer = SimpleNamespace(stdout=json.dumps([(kind, 1 << 30) for kind in kinds]))
        monkeypatch.setattr(gpu_driver, "may_have_gpus", lambda: True)
        monkeypatch.setattr(gpu_driver.subprocess, "run", lambda *_, **__: answer)

    return having


@pytest.mark.parametrize(
    ("kinds", "listed", "count", "expected"),
    [
        ("aaa", None, 1, "0 1 2 0"),
        ("aaaa", None, 2, "0,1 2,3 0,1 2,3"),
        ("aaa", None, 2, "0,1 2,0 1,2 0,1"),
        ("aba", None, 1, "0 2 0 2"),
        ("a", None, 2, "0 0 0 0"),
        ("aa", "5, 3", 1, "5 3 5 3"),
        ("aba", "GPU-8e,GPU-1f,GPU-c4", 1, "GPU-8e GPU-c4 GPU-8e GPU-c4"),
        ("a", "2,-1,0", 1, "2 2 2 2"),
        ("", "0,1", 1, "0 1 0 1"),
        ("", "", 1, "   "),
    ],
)
async def test_processes_take_turns_on_the_gpus_of_the_first_type(machine, kinds, listed, count, expected):
    machine(kinds)
    pool = GpuPool({} if listed is None else {"CUDA_VISIBLE_DEVICES": listed})
    assert " ".join([",".join(await pool.take(holder, count)) for holder in range(4)]) == expected


@pytest.mark.parametrize(
    ("gpus", "ranks", "nodes", "expected"),
    [(0, None, None, "0"), (2, None, None, "0,2"), (0, 3, None, "0,2,3"), (2, None, 2, "0,2,3,4")],
)
def test_a_trial_sees_as_many_gpus_as_a_client_of_the_run(machine, gpus, ranks, nodes, expected):
    machine("abaaa")
    assert trial_variables({}, gpus, ranks, nodes)["CUDA_VISIBLE_DEVICES"] == expected


def a_driver(code=0):
    def giving(value):
        return lambda target, *arguments: setattr(getattr(target, "_obj", target), "value", value(*arguments)) or 0

    return SimpleNamespace(
        cuInit=lambda _: code,
        cuDeviceGetCount=giving(lambda: 2),
        cuDeviceGet=giving(lambda ordinal: ordinal),
        cuDeviceGetName=giving(lambda _, device: (b"A100", b"T4")[device.value]),
        cuDeviceTotalMem_v2=giving(lambda device: (80 << 30, 16 << 30)[device.value]),
    )


def test_the_driver_lists_the_gpus_and_one_that_fails_lists_none():
    assert visible_gpus(lambda _: a_driver()) == [("A100", 80 << 30), ("T4", 16 << 30)]
    assert visible_gpus(lambda _: a_driver(100)) == visible_gpus(lambda _: object()) == []
