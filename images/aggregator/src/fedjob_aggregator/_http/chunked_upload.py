"""Join the pieces of an upload into the body that a single request would have had.

The upload runs as a task of its own, through the same admission, staging and verification as any other.

Pieces pass a proxy's limit on requests, and survive a broken connection. They are joined here and not at a federation's
hub, so that sites without a hub gain too.

A request with the total length but no piece starts the upload, or asks for its state. Requests with a piece's number
bring the data, in any order. Pieces wait in memory, and are staged in order: copied to the upload's `Reception`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Final, NoReturn, TypeAlias

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response

from fedjob_aggregator._http.server import BODY_EXTENSION
from fedjob_aggregator._uploads.reception import Reception, RequestBody, UploadHeaders
from fedjob_protocol._codes.errors import ErrorCode, LocalProtocolError, Refusal
from fedjob_protocol._http.application import answer, problem, whole_number
from fedjob_protocol._messages.chunked_upload import (
    LENGTH_HEADER,
    MAX_IN_FLIGHT,
    PIECE_BYTES,
    PIECE_HEADER,
    PIECE_SECONDS,
    PiecesView,
)
from fedjob_protocol._runtime.concurrency import wait_while

WAIT_SECONDS: Final = 20.0
"""Longest time that a request waits, well below the 60 s of many proxies."""
KEEP_SECONDS: Final = 120.0
"""Time for the sender to fetch the outcome of its upload."""
MAX_HELD: Final = 32
"""Pieces in memory, of all uploads. Beyond it, each upload reads only its next piece; the others wait unread."""

Take: TypeAlias = Callable[[UploadHeaders, RequestBody], Awaitable[Response]]
"""Admits, receives and adds an upload."""


class PiecewiseUploads:
    """The uploads that arrive in pieces."""

    def __init__(self) -> None:
        self._uploads: dict[Hashable, _Upload] = {}

    async def serve(self, request: Request, headers: UploadHeaders, body: RequestBody, take: Take) -> Response:
        """Answer a whole upload, a piece, or the question which pieces are missing."""
        if LENGTH_HEADER not in request.headers:
            return await take(headers, body)
        length = whole_number(request.headers[LENGTH_HEADER], LENGTH_HEADER, 2**63)
        if length <= PIECE_BYTES:
            raise Refusal(ErrorCode.BAD_REQUEST, f"{LENGTH_HEADER} is {length}; send up to {PIECE_BYTES} bytes whole")
        key = (request.scope["path"], headers.reference, headers.digest, headers.examples, length)
        if PIECE_HEADER not in request.headers:
            whole = headers.model_copy(update={"length": str(length), "transfer_encoding": None})
            started = self._uploads.get(key) or self._start(key, length, partial(take, whole))
            return await self._report(key, started)
        upload = self._uploads.get(key)
        if upload is None or not upload.is_open:
            raise Refusal(ErrorCode.TRUNCATED, f"this upload is not open; ask for its state, without {PIECE_HEADER}")
        highest_allowed = min(upload.count, upload.received + 2 * MAX_IN_FLIGHT) - 1
        number = whole_number(request.headers[PIECE_HEADER], PIECE_HEADER, highest_allowed)
        size = min(PIECE_BYTES, length - number * PIECE_BYTES)
        if headers.length != str(size):
            raise Refusal(ErrorCode.BAD_REQUEST, f"piece {number} needs Content-Length {size}, not {headers.length}")
        await upload.receive(number, request)
        return Response(status_code=HTTPStatus.NO_CONTENT)

    def _start(self, key: Hashable, length: int, take: Callable[[RequestBody], Awaitable[Response]]) -> "_Upload":
        upload = _Upload(length, take, self._has_room)
        self._uploads[key] = upload
        upload.outcome.add_done_callback(lambda _: self._ended(key, upload))
        return upload

    def _has_room(self) -> bool:
        return sum(upload.held for upload in self._uploads.values()) < MAX_HELD

    def _ended(self, key: Hashable, upload: "_Upload") -> None:
        if upload.is_abandoned:
            self._forget(key, upload)
        elif self._uploads.get(key) is upload:
            upload.expiry = asyncio.get_running_loop().call_later(KEEP_SECONDS, self._forget, key, upload)

    def _forget(self, key: Hashable, upload: "_Upload") -> None:
        if upload.expiry is not None:
            upload.expiry.cancel()
        if self._uploads.get(key) is upload:
            del self._uploads[key]

    async def _report(self, key: Hashable, upload: "_Upload") -> Response:
        """Return the outcome once, or the state as soon as the upload needs pieces."""
        await wait_while(lambda: not (upload.outcome.done() or upload.needs_pieces), upload.changed, WAIT_SECONDS)
        if upload.outcome.done():
            self._forget(key, upload)
            return upload.outcome.result()
        response = answer(upload.view())
        response.status_code = HTTPStatus.ACCEPTED
        return response


class _Upload:
    """One upload, with the pieces that wait for their turn."""

    def __init__(
        self, length: int, take: Callable[[RequestBody], Awaitable[Response]], has_room: Callable[[], bool]
    ) -> None:
        self.count = (length + PIECE_BYTES - 1) // PIECE_BYTES
        """Pieces in the whole upload."""
        self.received = 0
        """Pieces that are staged."""
        self.is_open = False
        """True from its admission until its end."""
        self.is_abandoned = False
        """True if its pieces stopped coming. Its outcome is then not kept, so that the sender can start again."""
        self.changed = asyncio.Event()
        self.expiry: asyncio.TimerHandle | None = None
        self._has_room = has_room
        self._requests: dict[int, asyncio.Timeout] = {}
        """The timeout of each open request, by its piece."""
        self._num_arriving = 0
        self._arrived: dict[int, memoryview] = {}
        self.outcome = asyncio.create_task(self._run(take))

    @property
    def held(self) -> int:
        return self._num_arriving + len(self._arrived)

    @property
    def needs_pieces(self) -> bool:
        return self.is_open and self.received + len(self._arrived) < self.count

    def view(self) -> PiecesView:
        return PiecesView(is_open=self.is_open, received=self.received, ahead=tuple(sorted(self._arrived)))

    async def _run(self, take: Callable[[RequestBody], Awaitable[Response]]) -> Response:
        try:
            return await take(RequestBody(read=_never_small, move=self._move, is_resumable=True))
        except Refusal as refusal:
            self.is_abandoned = refusal.code is ErrorCode.TRUNCATED
            return problem(refusal)
        finally:
            self.is_open = False
            self._arrived.clear()
            for number in list(self._requests):
                self._end_request(number)
            self.changed.set()

    async def _move(self, reception: Reception, _length: int) -> None:
        self.is_open = True
        while self.received < self.count:
            self.changed.set()
            await wait_while(lambda: self.received not in self._arrived, self.changed, None)
            await _copy(self._arrived[self.received], reception)
            del self._arrived[self.received]
            self.received += 1

    async def receive(self, number: int, request: Request) -> None:
        """Keep a piece, whole or not at all. An older request for it ends, since its connection may be dead."""
        self._end_request(number)
        with suppress(TimeoutError, ClientDisconnect):
            async with asyncio.timeout(PIECE_SECONDS) as limit:
                self._requests[number] = limit
                try:
                    return await self._read(number, request)
                finally:
                    if self._requests.get(number) is limit:
                        del self._requests[number]
        raise Refusal(ErrorCode.TRUNCATED, f"piece {number} broke off, or its upload has ended")

    def _end_request(self, number: int) -> None:
        if (limit := self._requests.pop(number, None)) is not None and not limit.expired():
            limit.reschedule(0)  # a time in the past, so the request times out at once

    async def _read(self, number: int, request: Request) -> None:
        is_repeated = number < self.received or number in self._arrived
        if is_repeated:
            async for _ in request.stream():  # a proxy may lose an answer that comes before the end of its request
                pass
            return
        await wait_while(lambda: self._is_early(number), self.changed, WAIT_SECONDS)
        if self._is_early(number):
            raise Refusal(ErrorCode.UNAVAILABLE, f"piece {number} waits for piece {self.received}; send that first")
        self._num_arriving += 1
        try:
            # Our server offers a large body in this extension, which receives it without copies.
            large = request.scope.get("extensions", {}).get(BODY_EXTENSION)
            piece = await large["body"].whole() if large else memoryview(await request.body())
        finally:
            self._num_arriving -= 1
        if self.is_open and number >= self.received:
            self._arrived.setdefault(number, piece)
            self.changed.set()

    def _is_early(self, number: int) -> bool:
        """Return whether a piece has to wait unread. The one that is staged next never does."""
        if number <= self.received:
            return False
        is_too_far_ahead = number >= self.received + MAX_IN_FLIGHT
        return is_too_far_ahead or not self._has_room()


async def _copy(piece: memoryview, reception: Reception) -> None:
    while piece:
        await reception.room()
        space = reception.space()
        count = min(len(space), len(piece))
        space[:count] = piece[:count]
        reception.advance(count)
        piece = piece[count:]


async def _never_small() -> NoReturn:
    raise LocalProtocolError("an upload in pieces is too large to be read whole")
