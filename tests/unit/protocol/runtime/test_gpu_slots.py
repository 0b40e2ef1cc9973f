"""The GPUs of a machine are divided among its client processes."""

from types import SimpleNamespace

import pytest

from fedjob_protocol._runtime.gpu_driver import visible_gpus
from fedjob_protocol._runtime.gpus import free_slot, gpus_of_slot


@pytest.mark.parametrize(
    ("names", "count", "expected"),
    [
        ("aaa", 1, [[0], [1], [2], [0]]),
        ("aaaa", 2, [[0, 1], [2, 3], [0, 1], [2, 3]]),
        ("aaa", 2, [[0, 1], [2, 0], [1, 2], [0, 1]]),
        ("aba", 1, [[0], [2], [0], [2]]),
        ("a", 2, [[0]] * 4),
    ],
)
def test_processes_take_turns_on_the_gpus_of_the_first_type(names, count, expected):
    taken = {}
    for _ in range(4):
        taken[free_slot(taken, count)] = count
    assert [gpus_of_slot(names, slot, count) for slot in taken] == expected


def test_a_new_process_takes_the_place_of_one_that_has_ended():
    assert [free_slot({0: 1, 2: 2, 6: 1}, count) for count in (1, 2, 3)] == [1, 4, 7]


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
