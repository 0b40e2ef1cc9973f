"""``FEDJOB_TEST_DEVICE`` chooses the device of these tests: ``emulated``, or ``cuda`` for a real card.

They need the environment of ``make test-adapters``, and a pytest process of their own, since the emulation changes how
the client is imported. Without the variable, none is collected.
"""

import os
from pathlib import Path

import pytest

from tests.support.forks.starts import PRELOAD_VARIABLE
from tests.support.second_device import startup

CHOICE = os.environ.get("FEDJOB_TEST_DEVICE")
DEVICE = startup.NAME if CHOICE == "emulated" else "cuda"
"""PyTorch's name for the type of the device."""
collect_ignore_glob = [] if CHOICE else ["test_*.py"]

if CHOICE == "emulated":
    from tests.support.second_device.build import built

    os.environ[startup.LIBRARIES_VARIABLE] = str(built())
elif CHOICE not in (None, "cuda"):
    raise pytest.UsageError(f"FEDJOB_TEST_DEVICE is {CHOICE!r}; set it to emulated or cuda")
if CHOICE:
    os.environ["PYTHONPATH"] = str(Path(startup.__file__).with_name("path"))
    startup.install()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Ignore the warnings of libraries about each other."""
    for item in items:
        if item.path.parent == Path(__file__).parent:
            item.add_marker(pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::FutureWarning"))


def pytest_collection_finish(session: pytest.Session) -> None:
    """Import PyTorch, and what a test module lists in ``PRELOADED``, once for all programs."""
    if CHOICE == "emulated":  # if an import started a real card's driver, no forked program could use it
        listed = {name for item in session.items for name in getattr(item.module, "PRELOADED", ())}
        os.environ[PRELOAD_VARIABLE] = " ".join(["torch", "torch._dynamo", *sorted(listed)])


@pytest.fixture(scope="session", autouse=True)
def _card() -> None:
    import torch  # noqa: PLC0415 - after the lines above

    from fedjob_client.torch._device import check_torch_gpu  # noqa: PLC0415

    check_torch_gpu()  # without a card, all tests fail with its reason
    # The emulated device computes on the CPU, so its bits depend on the number of threads. Autograd's thread keeps the
    # number from its first pass, and has to agree with the trainers of later tests.
    torch.set_num_threads(1)


class Witness:
    """Tells where the backward passes of a test and its programs have run."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def devices(self) -> set[str]:
        """Return names such as ``cuda:0``."""
        return {file.name.split()[1] for file in self._folder.iterdir()}

    def types(self) -> set[str]:
        """Return names such as ``cuda``."""
        return {device.partition(":")[0] for device in self.devices()}

    def cards(self) -> set[str]:
        """Return the values of ``CUDA_VISIBLE_DEVICES`` in the processes that have trained on the device."""
        return {file.name.split()[2] for file in self._folder.glob(f"* {DEVICE}:*")}

    def all_processes(self) -> int:
        """Return the number of processes that have trained anywhere."""
        return len({file.name.split()[0] for file in self._folder.iterdir()})

    def processes(self) -> int:
        """Return the number of processes that have trained on the device."""
        return len({file.name.split()[0] for file in self._folder.glob(f"* {DEVICE}:*")})


@pytest.fixture
def witness(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Witness:
    folder = tmp_path_factory.mktemp("witness")
    monkeypatch.setenv(startup.WITNESS_VARIABLE, str(folder))
    return Witness(folder)
