import os

import pytest

from tests.gpu.conftest import MISSING


def test_a_gpu_or_the_simulator_is_available():
    if MISSING and not os.environ.get("FEDJOB_REQUIRE_GPU"):
        pytest.skip(f"no test of this folder ran: {MISSING}")
    assert MISSING is None
