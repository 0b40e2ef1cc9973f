"""Prepare a process of ``tests/device``, before it imports PyTorch or fedjob's client.

With the emulated device, the client's code gets ``emulated`` for each name and text ``cuda`` while it is imported. So
its real branches for GPUs run, and it needs no switch for tests. With any device, each process notes where its backward
passes run, so that a test need not believe a job's own report.
"""

import importlib
import os
import re
import sys
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType

NAME = "emulated"
LIBRARIES_VARIABLE = "SECOND_DEVICE_LIBRARIES"
"""The folder of the compiled device. Without it, PyTorch and fedjob stay as they are."""
WITNESS_VARIABLE = "SECOND_DEVICE_WITNESS"
"""A folder that gets an empty file ``PID DEVICE VISIBLE_CARDS`` for each process and device with a backward pass."""
RENAMED_PACKAGES = ("fedjob_client.", "fedjob_workloads.")
DRIVER_MODULE = "fedjob_protocol._runtime.gpu_driver"
_CUDA = re.compile(r"(is_)?cuda(:\d*)?")
_read_code = SourceFileLoader.get_code
_execute = SourceFileLoader.exec_module


def install() -> None:
    """Watch the imports of this process."""
    if SourceFileLoader.exec_module is _execute_and_extend:
        return
    if early := {"torch", "fedjob_client._gpu", DRIVER_MODULE} & sys.modules.keys():
        raise RuntimeError(f"{min(early)} is imported already; run tests/device in a pytest process of its own")
    SourceFileLoader.exec_module = _execute_and_extend
    if LIBRARIES_VARIABLE in os.environ:
        SourceFileLoader.get_code = _adapted_code


def _adapted_code(loader, name):
    code = _read_code(loader, name)
    if name == DRIVER_MODULE:
        return _with_texts(code, _as_our_driver)
    if name.startswith(RENAMED_PACKAGES) and "numba" not in code.co_names:  # Numba has a `cuda` of its own
        return _with_texts(code, _as_our_device)
    return code


def _as_our_driver(text):
    return f"{os.environ[LIBRARIES_VARIABLE]}/driver.so" if text in ("libcuda.so.1", "/dev/nvidiactl") else text


def _as_our_device(text):
    return text.replace("cuda", NAME) if _CUDA.fullmatch(text) else text


def _with_texts(value, change):
    """Return compiled code, or one of its constants, with each name and text changed."""
    if isinstance(value, CodeType):
        names = _with_texts(value.co_names, change)
        return value.replace(co_names=names, co_consts=_with_texts(value.co_consts, change))
    if isinstance(value, tuple | frozenset):
        return type(value)(_with_texts(item, change) for item in value)
    return change(value) if isinstance(value, str) else value


def _execute_and_extend(loader, module):
    _execute(loader, module)
    if module.__name__ != "torch":
        return
    _witness_backward_passes(module.autograd)
    if LIBRARIES_VARIABLE in os.environ:
        importlib.import_module("tests.support.second_device.runtime")


def _witness_backward_passes(autograd):
    run_backward = autograd._engine_run_backward

    def witnessed(outputs, *arguments, **named):
        if folder := os.environ.get(WITNESS_VARIABLE):
            cards = os.environ.get("CUDA_VISIBLE_DEVICES", "all").replace("/", "-")
            Path(folder, f"{os.getpid()} {outputs[0].device} {cards}").touch()
        return run_backward(outputs, *arguments, **named)

    autograd._engine_run_backward = witnessed
