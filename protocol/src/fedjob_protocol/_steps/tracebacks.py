"""Find the user's code in the traceback of an exception.

When a user's algorithm fails, the job's status shows one line, such as ``KeyError: 'age' (mine.py, line 12)``. Each
frame belongs to the engine, to a library, or to the user. The origin of an exception also decides whether a step is
retried, and whether a site may pass its text on.
"""

import sys
import sysconfig
from collections.abc import Iterable
from pathlib import Path
from traceback import walk_tb
from types import FrameType
from typing import Final

from pydantic import ValidationError

from fedjob_protocol._packages import OUR_PACKAGES

_LIBRARIES: Final = (*(sysconfig.get_paths()[name] for name in ("stdlib", "purelib", "platlib")), "<")
"""The beginnings of the file names of installed code, and of generated code such as ``<string>``."""


def located(error: BaseException, modules: Iterable[str]) -> str:
    """Return type, message, file and line of an exception. ``modules`` are the user's, even if they are installed."""
    user_packages = _packages(modules)
    place = ""
    for frame, line in walk_tb(error.__traceback__):
        file = frame.f_code.co_filename
        package = _package(frame)
        is_user_file = package not in OUR_PACKAGES and not file.startswith(_LIBRARIES)
        if package in user_packages or is_user_file:
            place = f" ({Path(file).name}, line {line})"  # the innermost frame wins
    text = str(error)
    if isinstance(error, ValidationError):
        first = error.errors()[0]
        location = ".".join(str(part) for part in (error.title, *first["loc"]))
        text = f"{location}: {first['msg']}"
    one_line = " ".join(text.split())
    return f"{type(error).__name__}: {one_line[:500]}{place}"


def is_raised_by(error: BaseException, modules: Iterable[str]) -> bool:
    """Return whether the user's modules caused an exception, and not a part of the engine that they called."""
    user_packages = _packages(modules)
    callers = [package for package in _traceback_packages(error) if package in user_packages | OUR_PACKAGES]
    return bool(callers) and callers[-1] in user_packages


def is_raised_by_engine(error: BaseException) -> bool:
    """Return whether the engine has worded an exception, so that it quotes no data."""
    return _traceback_packages(error)[-1] in OUR_PACKAGES


def _traceback_packages(error: BaseException) -> list[str]:
    """Return the package of each frame, with the one that raised the exception last."""
    return [_package(frame) for frame, _ in walk_tb(error.__traceback__)]


def _packages(modules: Iterable[str]) -> set[str]:
    """Return the user's packages among some modules, which may include those of a class's bases."""
    packages = {module.partition(".")[0] for module in modules}
    return packages - OUR_PACKAGES - sys.stdlib_module_names - {"pydantic"}


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]
