"""Send objects as the payload of a frame, between a parent and a child that have the same rights.

Arrays are shared or streamed, so that a message is never in memory twice.
"""

import copyreg
import io
import pickle
from types import SimpleNamespace
from typing import Any

import numpy as np
from typing_extensions import override

from fedjob_client._remote.shared_memory import reduced
from fedjob_protocol._runtime.link import Link


def send(link: Link, message: object) -> None:
    """Send an object; raise `LinkError`."""
    parts: list[Any] = []  # pickle passes large values on as they are
    pickler = pickle.Pickler(SimpleNamespace(write=parts.append), pickle.HIGHEST_PROTOCOL)
    pickler.dispatch_table = {**copyreg.dispatch_table, np.ndarray: reduced}
    pickler.dump(message)
    link.send(b"", [pickle.PickleBuffer(part).raw() for part in parts])  # an array may be in Fortran's order


def receive(link: Link) -> Any:
    """Wait for an object; raise `LinkError`."""
    link.receive()
    return pickle.load(io.BufferedReader(_Payload(link)))  # noqa: S301 - from a parent or child with the same rights


class _Payload(io.RawIOBase):
    def __init__(self, link: Link) -> None:
        self._link = link

    @override
    def readable(self) -> bool:
        return True

    @override
    def readinto(self, buffer: Any) -> int:
        return len(self._link.payload_into(buffer))
