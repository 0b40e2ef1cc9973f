"""Upload a file in ranges, which pass a proxy's limit on requests and survive a broken connection.

All requests have the route and the headers of the whole upload, and its length in `LENGTH_HEADER`. One with
`OFFSET_HEADER` carries a range. One without is a *question*: it opens or resumes the upload, and completes it once all
bytes have arrived. Both get 202 with an `Arrived`, or the upload's usual answer.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final, TypeAlias

import aiohttp
from pydantic import NonNegativeInt
from typing_extensions import override

from fedjob_protocol._codes.routes import LENGTH_HEADER, OFFSET_HEADER
from fedjob_protocol._messages.progress import Way
from fedjob_protocol._transfer.driver import Driver, Flight
from fedjob_protocol._transfer.errors import TransferError
from fedjob_protocol._transfer.plan import SLOW_SECONDS, TAIL_BYTES, Pace, Span, gaps, joined
from fedjob_protocol.wire import Answer

PIECE_BYTES: Final = 960 << 10
"""The largest range of an upload: below both 1 MiB, which is nginx's default limit, and 1 MB."""
PAUSE_SECONDS: Final = 0.2
"""Pause before asking again, in case a server does not wait with its answer."""
SETTLE_SECONDS: Final = 0.05
"""Pause after a broken range, in which a hub passes on what it has received of it."""


class Arrived(Answer):
    """The state of an unfinished upload in ranges."""

    id: str
    """Changes when the server has dropped what it had."""
    is_open: bool
    """False while it waits for room, or is being verified; ask again."""
    spans: tuple[tuple[NonNegativeInt, NonNegativeInt], ...] = ()
    """The bytes that the server keeps: each first offset, and that after the last byte."""


Put: TypeAlias = Callable[[Mapping[str, str], Span | None], Awaitable[Arrived | None]]
"""Sends a range, or a question, with further headers. ``None`` means accepted. It raises `TransferError`."""


async def only_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Keep aiohttp from repeating a request from its start, as it does if a reused connection breaks."""
    try:
        return await send(request)
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(str(error)) from error


class RangeUpload(Driver):
    """Sends the bytes of a file that the server lacks, in ranges of at most ``most_bytes``."""

    way = Way.UP

    def __init__(self, name: str, size: int, most_bytes: int) -> None:
        super().__init__(name, Pace(range_bytes=min(TAIL_BYTES, most_bytes), most_bytes=most_bytes), size)
        self._put: Put | None = None
        self._size = size
        self._id = ""
        self._is_accepted = False

    async def send(self, put: Put, seconds: float) -> None:
        """Have the server accept the file within a time, or raise `TransferError`. A further call goes on."""
        self._put = put
        self._is_accepted = False
        try:
            await self._within(seconds, self._deliver())
        finally:
            self._put = None  # it holds the file

    async def _deliver(self) -> None:
        await self._await_turn()
        if not self._is_accepted:
            await self._move_missing()
            await self._await_turn()
        if not self._is_accepted:
            raise TransferError(f"{self.name}: the server has dropped the ranges of this upload", retryable=True)

    async def _await_turn(self) -> None:
        """Ask until the server has accepted the file, or takes ranges of it."""
        while not self._is_accepted:
            try:
                arrived = await self._ask(max(self.pace.patience_seconds, SLOW_SECONDS))
            except TransferError as error:
                if error.retryable:
                    self._count_retry(error)
                raise
            if arrived is None or (arrived.is_open and self.kept_bytes < self._size):
                return
            await asyncio.sleep(PAUSE_SECONDS)

    async def _ask(self, seconds: float) -> Arrived | None:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                return await self._exchange({}, None)
        raise TransferError(f"{self.name}: no answer for {seconds:.0f} s", retryable=True)

    @override
    async def _move(self, flight: Flight) -> None:
        await self._exchange({OFFSET_HEADER: str(flight.begin)}, (flight.begin, flight.end))
        if gaps(self.kept, flight.begin, flight.end):
            raise TransferError(f"{self.name}: the range from byte {flight.begin} has arrived in part", retryable=True)

    @override
    async def _recover(self) -> None:
        await asyncio.sleep(SETTLE_SECONDS)
        try:
            await self._ask(self.pace.patience_seconds)
        except TransferError as error:
            is_verdict = error.code is not None and not error.retryable
            if is_verdict:
                raise

    async def _exchange(self, headers: Mapping[str, str], span: Span | None) -> Arrived | None:
        assert self._put is not None
        arrived = await self._put({**headers, LENGTH_HEADER: str(self._size), **self._progress_header()}, span)
        if arrived is None or self._is_accepted:
            self._is_accepted = True
            self.kept = ((0, self._size),)
            return None
        # Answers overtake each other, so an older one must not undo a newer one.
        known = self.kept if arrived.id == self._id else ()
        self._id = arrived.id
        self.kept = joined((begin, min(end, self._size)) for begin, end in (*known, *arrived.spans))
        return arrived
