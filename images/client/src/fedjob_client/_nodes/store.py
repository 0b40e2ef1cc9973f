"""Serve the store through which ranks find each other. It runs with the script's packages, and needs PyTorch."""

import socket
from functools import cache
from typing import Any

import torch

from fedjob_client.errors import SettingsError


@cache  # keeps the store alive
def open_store(listening: int) -> Any:
    """Serve on an inherited socket: PyTorch alone would listen on every address. A torchrun in this process uses it."""
    if torch.__version__.startswith("2.0."):  # its store takes no socket
        raise SettingsError(f"torchrunProcesses needs PyTorch 2.1 or later, but the script has {torch.__version__}")
    server = socket.socket(fileno=listening)
    host, port, *_ = server.getsockname()
    options = {"is_master": True, "wait_for_workers": False, "multi_tenant": True}
    if "2.4" <= torch.__version__ < "2.8":  # it compares as a version; their default backend takes no socket
        options["use_libuv"] = False
    return torch.distributed.TCPStore(host, port, master_listen_fd=server.detach(), **options)
