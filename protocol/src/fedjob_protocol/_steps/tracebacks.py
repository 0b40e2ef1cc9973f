"""Find the user's code in the traceback of an exception."""

import sys
import sysconfig
from collections.abc import Iterable
from inspect import currentframe
from pathlib import Path
from traceback import walk_stack, walk_tb
from types import FrameType
from typing import Final

from pydantic import ValidationError

_ENGINE: Final = frozenset({"fedjob_protocol", "fedjob_aggregator", "fedjob_client"})
_LIBRARIES: Final = (*(sysconfig.get_paths()[name] for name in ("stdlib", "purelib", "platlib")), "<")


def located(error: BaseException, modules: Iterable[str]) -> str:
    """Return type, message, file and line of an exception. ``modules`` are the user's, even if they are installed."""
    packages, place = _packages(modules), ""
    for frame, line in walk_tb(error.__traceback__):
        file, package = frame.f_code.co_filename, _package(frame)
        if package in packages or (package not in _ENGINE and not file.startswith(_LIBRARIES)):
            place = f" ({Path(file).name}, line {line})"
    text = str(error)
    if isinstance(error, ValidationError):
        first = error.errors()[0]
        text = f"{'.'.join(map(str, (error.title, *first['loc'])))}: {first['msg']}"
    return f"{type(error).__name__}: {' '.join(text.split())[:500]}{place}"


def calling_place(skipped: str) -> str:
    """Return the file and line at which the user's code, perhaps through a library, has called a module of ours."""
    for frame, line in walk_stack(currentframe()):
        if frame.f_globals.get("__name__") in (__name__, skipped):
            continue
        if _package(frame) in _ENGINE:
            break
        if not (file := frame.f_code.co_filename).startswith(_LIBRARIES):
            return f" ({Path(file).name}, line {line})"
    return ""


def is_raised_by(error: BaseException, modules: Iterable[str]) -> bool:
    """Return whether the user's modules caused an exception, and not a part of the engine that they called."""
    packages = _packages(modules)
    callers = [name for frame, _ in walk_tb(error.__traceback__) if (name := _package(frame)) in packages | _ENGINE]
    return bool(callers) and callers[-1] in packages


def is_raised_by_engine(error: BaseException) -> bool:
    """Return whether the engine has worded an exception, so that it quotes no data."""
    return [_package(frame) in _ENGINE for frame, _ in walk_tb(error.__traceback__)][-1]


def _packages(modules: Iterable[str]) -> set[str]:
    return {module.partition(".")[0] for module in modules} - _ENGINE - sys.stdlib_module_names - {"pydantic"}


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]
