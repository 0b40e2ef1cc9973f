"""Import the job's packages before those of the image, in the pod's program and in all Pythons that it starts.

The installer copies this file into a subfolder of those packages, as the ``sitecustomize`` that Python runs at its
start. The folder of the packages itself is not on ``PYTHONPATH``. There, an old backport such as ``dataclasses`` would
hide the standard library, and ``.pth`` files would be ignored.
"""

import os
import site
import sys
from importlib.machinery import PathFinder
from importlib.util import module_from_spec


def _add_packages(folder: str) -> None:
    of_image = site.getsitepackages()
    position = next((number for number, entry in enumerate(sys.path) if entry in of_image), len(sys.path))
    sys.path.insert(position, folder)
    site.addsitedir(folder)


def _run_hidden_module(own_folder: str) -> None:
    """Run the image's own module of this name, if it has one."""
    spec = PathFinder.find_spec(__name__, [entry for entry in sys.path if entry != own_folder])
    if spec and spec.loader:
        spec.loader.exec_module(module_from_spec(spec))


if __name__ == "sitecustomize":
    _own_folder, _ = os.path.split(__file__)  # importing pathlib would slow every start
    _packages, _ = os.path.split(_own_folder)
    _add_packages(_packages)
    _run_hidden_module(_own_folder)
