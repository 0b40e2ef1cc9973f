"""These run in the environment of ``make test-adapters``."""

import os
import warnings
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

import pytest

from fedjob._engine.preloading import GPU_DEVICES
from tests.support.forks.starts import PRELOAD_VARIABLE

os.environ["FLWR_TELEMETRY_ENABLED"] = "0"
os.environ["HF_HUB_OFFLINE"] = "1"
os.environ["MLFLOW_DISABLE_TELEMETRY"] = "true"

# The environment of `make test-lowest` has no Flower.
with warnings.catch_warnings(), suppress(ModuleNotFoundError):
    warnings.simplefilter("ignore")  # its dependencies warn about each other on import
    import flwr.serverapp  # noqa: F401

# If an import started a real card's driver, no forked program could use it.
if not any(Path(device).exists() for device in GPU_DEVICES):
    os.environ[PRELOAD_VARIABLE] = "torch torch._dynamo"
    if find_spec("transformers"):  # the environment of the newest PyTorch has nothing else
        os.environ[PRELOAD_VARIABLE] += " transformers.modeling_utils peft timm"

HERE = Path(__file__).resolve().parent


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark everything in this folder."""
    for item in items:
        if HERE in item.path.parents:
            item.add_marker(pytest.mark.adapters)
            item.add_marker(pytest.mark.timeout(300))
            # The libraries warn about each other; their warnings about our code are specific to these versions.
            item.add_marker(pytest.mark.filterwarnings("ignore::DeprecationWarning"))
            item.add_marker(pytest.mark.filterwarnings("ignore::FutureWarning"))
