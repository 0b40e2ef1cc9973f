"""Python runs this at the start of each process that has this folder in its ``PYTHONPATH``."""

import importlib
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[4]))
importlib.import_module("tests.support.second_device.startup").install()
del sys.path[0]  # the repository, which programs do not see
