"""An error about a full volume names it, and says how to enlarge it."""

import errno
import os

import pytest

from fedjob_client.errors import TrainerError, explained
from fedjob_protocol._runtime import full_volumes

SEGMENT = RuntimeError("unable to allocate shared memory(shm) for file </torch_7_12_0>: No space left on device (28)")
BUS_ERROR = RuntimeError(
    "DataLoader worker (pid 9) is killed by signal: Bus error. It is possible that dataloader's workers are out of "
    "shared memory. Please try to raise your shared memory limit."
)
NCCL = RuntimeError(
    "Error while creating shared memory segment /dev/shm/nccl-Zq (size 9), error: No space left on device"
)


def no_space(*path):
    return OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), *path)


@pytest.mark.parametrize(
    ("error", "full", "beginning"),
    [
        (SEGMENT, "", "/dev/shm is full: raise emptyDir.sizeLimit of the volume shm in template.spec.volumes"),
        (BUS_ERROR, "", "/dev/shm is full: "),
        (NCCL, "", "/dev/shm is full: "),
        (no_space("/home/fedjob/.cache/a"), "", "/home/fedjob is full: raise emptyDir.sizeLimit of the volume home in"),
        (no_space(), "/tmp", "/tmp is full: raise emptyDir.sizeLimit of the volume tmp in"),
        (no_space(), "", "probably /home/fedjob or /tmp is full: "),
        (no_space("/mnt/results/a"), "/tmp", "OSError: "),
        (ValueError("/dev/shm/a is no image"), "/tmp", "ValueError: "),
    ],
)
def test_a_pod_names_the_volume_once(monkeypatch, error, full, beginning):
    monkeypatch.setenv("FEDJOB_POD_IPS", "10.0.0.1")
    monkeypatch.setattr(full_volumes, "_is_full", full.__eq__)
    message = explained(error)
    assert message.startswith(beginning)
    assert str(error) in message
    assert explained(TrainerError(message)) == message


def test_elsewhere_no_template_is_mentioned():
    assert explained(SEGMENT).startswith("/dev/shm is full: enlarge it, in Docker with --shm-size")
    assert explained(no_space()).startswith("OSError: ")
