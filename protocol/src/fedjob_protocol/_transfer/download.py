"""Download a file with HTTP range requests.

The first answer tells the file's length and ETag, and ranges are joined only if they agree in both. A server or proxy
may also answer with the whole file, or in chunks without ``Content-Length``. A kept byte is never written again, so a
receiver may hash it at once.
"""

import asyncio
import math
import re
from abc import abstractmethod
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from http import HTTPStatus
from typing import Final, TypeAlias

import aiohttp
from typing_extensions import override

from fedjob_protocol._codes.routes import LENGTH_HEADER
from fedjob_protocol._messages.progress import Way
from fedjob_protocol._transfer.driver import Driver, Flight
from fedjob_protocol._transfer.errors import TransferError
from fedjob_protocol._transfer.plan import MOST_PATIENCE_SECONDS, UNBOUNDED, Pace, Span, gaps, joined

FAR: Final = Pace(range_bytes=1 << 20, most_bytes=8 << 20)
"""For any link. Some proxies limit answers to 10 MB."""
NEAR: Final = Pace(range_bytes=UNBOUNDED, most_bytes=UNBOUNDED, patience_seconds=MOST_PATIENCE_SECONDS)
"""Within a machine or a cluster: one request, and ranges only after it has broken."""

Get: TypeAlias = Callable[[Mapping[str, str]], AbstractAsyncContextManager[aiohttp.ClientResponse]]
"""Requests the file with further headers, and yields a successful response. It raises `TransferError`."""

_CONTENT_RANGE: Final = re.compile("bytes ([0-9]{1,19})-([0-9]{1,19})/([0-9]{1,19})")
_STRONG_TAG: Final = re.compile('"[!#-~]+"')  # quoted, and without the prefix W/


class RangeDownload(Driver):
    """A download whose subclass stores the bytes.

    Without ``is_verified``, which says that the caller checks a digest, only a strong ETag lets ranges be joined.
    """

    way = Way.DOWN

    def __init__(self, name: str, pace: Pace, *, is_verified: bool) -> None:
        super().__init__(name, pace, total=None)
        self._get: Get | None = None
        self._is_verified = is_verified
        self._tag = ""
        self._is_changing = False

    @property
    def leading_bytes(self) -> int:
        """The number of bytes that are kept from the start on, without a gap."""
        return self.kept[0][1] if self.kept and self.kept[0][0] == 0 else 0

    async def fetch(self, get: Get, seconds: float = math.inf) -> None:
        """Receive all bytes within a time, or raise `TransferError`. A further call goes on."""
        self._get = get
        await self._within(seconds, self._move_missing())

    @abstractmethod
    def _begin(self, total: int, headers: Mapping[str, str]) -> None:
        """Prepare for a file, in place of any earlier one, or raise `TransferError`."""

    @abstractmethod
    def _write(self, offset: int, data: memoryview) -> None:
        """Store bytes, which `kept` already has."""

    def _is_same_file(self, total: int, tag: str) -> bool:
        return (total, tag) == (self.total, self._tag) and self._can_join

    @property
    def _can_join(self) -> bool:
        is_identified = self._is_verified or _STRONG_TAG.fullmatch(self._tag) is not None
        return is_identified and not self._is_changing

    @override
    def _next_range(self) -> Span | None:
        if self.total is None or self._can_join:
            return super()._next_range()
        return None if self._flights else (0, UNBOUNDED)

    @override
    async def _move(self, flight: Flight) -> None:
        headers = {}
        if flight.end < UNBOUNDED:
            headers = {"Range": f"bytes={flight.begin}-{flight.end - 1}", **self._progress_header()}
            if _STRONG_TAG.fullmatch(self._tag):
                headers["If-Range"] = self._tag
        assert self._get is not None
        async with self._get(headers) as response:
            self._accept(flight, response)
            await self._read(flight, response)

    def _accept(self, flight: Flight, response: aiohttp.ClientResponse) -> None:
        """Set a flight to the bytes that its response has, and begin anew if they are of another file."""
        tag = response.headers.get("ETag", "")
        is_whole = response.status != HTTPStatus.PARTIAL_CONTENT
        if is_whole:
            total = self._length_of(response.headers)
            flight.begin = 0
            flight.end = total
        else:
            flight.end, total = self._part_of(flight, response.headers)
        is_same_file = self._is_same_file(total, tag)
        if is_whole or not is_same_file:
            for other, task in self._flights.items():
                if other is not flight:
                    task.cancel()
        if not is_same_file:
            had_begun = self.total is not None
            self._begin(total, response.headers)
            self.kept = ()
            self.total = total
            self._tag = tag
            if had_begun and not is_whole:  # its server ignores If-Range, so ranges might never agree
                self._is_changing = True
                raise TransferError(f"{self.name} answers with a part of another file", retryable=True)
            self._changed.set()  # the other ranges can start

    def _length_of(self, headers: Mapping[str, str]) -> int:
        declared = headers.get("Content-Length", headers.get(LENGTH_HEADER, "")).strip()
        if not re.fullmatch("[0-9]{1,20}", declared):
            raise TransferError(f"{self.name} answers without a valid Content-Length", retryable=False)
        return int(declared)

    def _part_of(self, flight: Flight, headers: Mapping[str, str]) -> tuple[int, int]:
        """Return the end of the part in a response, and the length of the file."""
        if match := _CONTENT_RANGE.fullmatch(headers.get("Content-Range", "")):
            first, last, total = map(int, match.groups())
            if flight.begin == first <= last < total:
                return last + 1, total
        raise TransferError(f"{self.name} answers with another part than the requested one", retryable=True)

    async def _read(self, flight: Flight, response: aiohttp.ClientResponse) -> None:
        clock = asyncio.get_running_loop().time
        position = flight.begin
        async for chunk, _ in response.content.iter_chunks():  # unlike `iter_any`, this joins no chunks
            if position + len(chunk) > flight.end:
                raise TransferError(f"{self.name} answers with more bytes than it has announced", retryable=True)
            for begin, end in gaps(self.kept, position, position + len(chunk)):
                self.kept = joined([*self.kept, (begin, end)])
                self._write(begin, memoryview(chunk)[begin - position : end - position])
            position += len(chunk)
            flight.heard_at = clock()
        if position != flight.end:
            raise TransferError(f"{self.name} ended after {position} of {self.total} bytes", retryable=True)
