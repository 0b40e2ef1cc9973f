"""The system under test."""

import sys
from pathlib import Path

import pytest

from tests.integration.steering import holding
from tests.support.laptop import Laptop

REMOVALS = {
    "windows": Path(__file__).with_name("without_unix.py").read_text(encoding="utf-8"),
    "macos": "import os\nvars(os).pop('memfd_create', None)\n",
}


@pytest.fixture
def laptop(request, tmp_path):
    """This system; Linux is made to resemble another. A file ``hold-ROUND`` holds the trainers."""
    code = REMOVALS[getattr(request, "param", "windows")] if sys.platform == "linux" else ""
    with Laptop(tmp_path, **holding(tmp_path, code=code)) as machine:
        yield machine
