"""Let any script tell its client that its model is sharded, so that the client's side needs no PyTorch to test."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from unittest import mock

from fedjob_client._remote import shared_memory

AS_SHARDED = """\
import dataclasses, os
from fedjob_client.script import _session

def ready(model, Ready=_session.Ready, **fields):
    return Ready(model=dataclasses.replace(model, is_sharded=os.environ.get("SHARDED", "yes") == "yes"), **fields)

_session.Ready = ready
"""
"""The first lines of a script. With ``SHARDED=no`` they change nothing."""


@contextmanager
def own_disk_file() -> Iterator[None]:
    """Let the clients in this process begin without a file on disk, and close the one that they create."""
    with mock.patch.object(shared_memory, "_disks", {}) as disks:
        try:
            yield
        finally:
            for disk in disks.values():
                os.close(disk.descriptor)
