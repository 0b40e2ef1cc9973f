"""Receive uploads: check their headers, stage them, and verify them while they arrive.

Each client has one upload at a time. A new one replaces an older one, so that a client that restarts after a crash need
not wait for its dead connection.

A body is staged in a `Sink`. One that comes in ranges waits in `partial` until it is whole.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass
from itertools import islice
from typing import Annotated, Final

from pydantic import BaseModel, ConfigDict, Field, Json

from fedjob_aggregator._aggregation.accumulator import KernelChoice
from fedjob_aggregator._aggregation.elements import Base, MaskedUpload, VerifiedSum, VerifiedUpload
from fedjob_aggregator._rounds.admission import TaskReference
from fedjob_aggregator._rounds.state import Attempt, weight
from fedjob_aggregator._storage.staging import Sink, StagingArea
from fedjob_aggregator._uploads.masked import MaskedInputVerifier
from fedjob_aggregator._uploads.partial import PartialUpload, PartialUploads, Ranged, Receiving
from fedjob_aggregator._uploads.rounded import RoundedCheck
from fedjob_aggregator._uploads.sums import MaskedVerifier, SumVerifier
from fedjob_aggregator._uploads.verification import (
    BodyVerifier,
    Check,
    Content_co,
    DeltaCheck,
    InitialCheck,
    SumsCheck,
    Verifier,
    max_header_bytes,
)
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._codes.routes import EXAMPLES_HEADER, SAFETENSORS_MEDIA_TYPE
from fedjob_protocol._messages.partial_sums import MAX_ENTRY_BYTES, SUM_BYTES, SUM_MEDIA_TYPE, SumEntry
from fedjob_protocol._messages.query_api import ANSWER_MEDIA_TYPE
from fedjob_protocol._numerics.fixed_point import fitting
from fedjob_protocol._numerics.rounded_update import Rounding
from fedjob_protocol._numerics.tensors import (
    HALVES_KEY,
    LENGTH_BYTES,
    DType,
    TensorSchema,
)
from fedjob_protocol._privacy.credentials import reach_of
from fedjob_protocol._privacy.secure_api import MASKED_MEDIA_TYPE
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, Contribution, RoundSpec, TrainingReport
from fedjob_protocol.training import UpdateType
from fedjob_protocol.wire import Xxh3Digest

SMALL_BODY_BYTES: Final = 256 << 10
"""Bodies up to this are received whole and verified on the event loop: faster than the switch to a thread."""
INLINE_ANSWER_BYTES: Final = 4 << 20
"""The largest answer to a query that is handled on the event loop. Answers are only hashed and added."""
BLOCKS_PER_TURN: Final = 8
"""Blocks of one upload after which a worker thread turns to the next upload."""


# Headers

_Digits = Annotated[str, Field(pattern=r"^[0-9]{1,19}$")]


class UploadHeaders(BaseModel):
    """Headers of ``PUT /v1/rounds/{r}/updates/{client}``.

    Errors in ``length``, ``examples``, ``media_type`` and ``content_encoding`` are reported by
    `UploadReceiver.receive`, once it is known that the upload belongs to an attempt.
    """

    model_config = ConfigDict(frozen=True, alias_generator=lambda name: f"fedjob-{name.replace('_', '-')}")

    job_uid: str = Field(default="", description="The job's uid.")
    term: _Digits = Field(description="The operator's term, from the task.")
    attempt: _Digits = Field(description="The attempt, from the task.")
    boot_id: str = Field(default="", description="The aggregator's boot id, from the task.")
    digest: Xxh3Digest = Field(description="`xxh3-128:` and 32 hexadecimal digits.")
    examples: str = Field(default="", description="Number of training examples.")
    training: Json[TrainingReport] = Field(
        default_factory=TrainingReport,
        description="Details of the training for the round log: a `TrainingReport` as JSON.",
    )
    length: _Digits | None = Field(default=None, alias="content-length")
    transfer_encoding: str | None = Field(default=None, alias="transfer-encoding")
    media_type: str = Field(default=SAFETENSORS_MEDIA_TYPE, alias="content-type")
    content_encoding: str = Field(default="identity", alias="content-encoding")

    @property
    def reference(self) -> TaskReference:
        """The task that the upload belongs to."""
        return TaskReference(job_uid=self.job_uid, term=int(self.term), attempt=int(self.attempt), boot_id=self.boot_id)


def _check_headers(headers: UploadHeaders, max_bytes: int, expected: str = SAFETENSORS_MEDIA_TYPE) -> tuple[int, int]:
    """Return the length of the body and the number of examples, or refuse the upload."""
    media_type = headers.media_type.partition(";")[0].strip().lower()
    is_known = media_type in {expected, "application/octet-stream"}
    if headers.content_encoding != "identity" or not is_known:
        raise Refusal(
            ErrorCode.UNSUPPORTED_MEDIA,
            f"an update is {expected} without encoding, not {quote(media_type)} with encoding "
            f"{quote(headers.content_encoding)}",
        )
    if headers.length is None or headers.transfer_encoding is not None:
        raise Refusal(ErrorCode.LENGTH_REQUIRED, "an update needs Content-Length and must not be chunked")
    length = int(headers.length)
    examples = headers.examples
    if length > max_bytes:
        raise Refusal(ErrorCode.TOO_LARGE, f"the body has {length} bytes, the limit is {max_bytes}")
    is_whole_number = examples.isascii() and examples.isdigit() and len(examples) <= 19  # the digits of 2**63
    if not is_whole_number or int(examples) > MAX_EXAMPLES:
        raise Refusal(ErrorCode.BAD_EXAMPLES, f"{EXAMPLES_HEADER} must be a whole number from 0 to {MAX_EXAMPLES}")
    return length, int(examples)


# Reception


class Reception:
    """Moves a body through a sink and a verifier, in threads of ``workers``; without any, on the event loop."""

    def __init__(self, sink: Sink, verifier: BodyVerifier[object], workers: Executor | None) -> None:
        self.received_bytes = 0
        self._sink = sink
        self._verifier = verifier
        self._workers = workers
        self._loop = asyncio.get_running_loop()
        self._progress = asyncio.Event()
        self._working: Future[None] | None = None
        self._error: BaseException | None = None
        self._is_discarded = False

    def space(self) -> memoryview:
        """Return the memory for the next bytes; empty while there is no room (see `room`)."""
        return self._sink.space()

    def advance(self, count: int) -> None:
        """Process bytes that were written to `space`."""
        self.received_bytes += count
        self._sink.advance(count)
        self._work()

    async def room(self) -> None:
        """Wait until `space` is not empty; at the end of the body, until all of it is verified and stored.

        Raises:
            Refusal: ``storage-full``.
        """
        while self._working is not None and not self._sink.space():
            self._progress.clear()
            await self._progress.wait()
        if isinstance(self._error, OSError):
            raise Refusal(ErrorCode.STORAGE_FULL, f"the upload cannot be staged: {self._error}") from self._error
        if self._error is not None:
            raise self._error

    def discard(self) -> None:
        """Start no further work, and close the sink as soon as no thread uses it."""
        self._is_discarded = True
        self._error = None  # an error's traceback would hold a block
        if self._working is None or self._working.cancel():
            self._sink.close()

    def _work(self) -> None:
        """Verify the full blocks at once, or start a worker for them unless one is running."""
        if self._workers is None:
            for block in iter(self._sink.take, None):
                self._verifier.feed(block)
        elif self._working is None and self._error is None and self._sink.ready_bytes():
            self._working = self._workers.submit(self._take)
            asyncio.wrap_future(self._working).add_done_callback(self._worked)

    def _take(self) -> None:
        """Process blocks in a worker thread, also those that fill meanwhile, without waiting for the event loop."""
        for block in islice(iter(self._sink.take, None), BLOCKS_PER_TURN):
            self._verifier.feed(block)
            self._sink.store(block)
            self._loop.call_soon_threadsafe(self._progress.set)

    def _worked(self, working: "asyncio.Future[None]") -> None:
        self._working = None
        self._error = None if working.cancelled() else working.exception()
        self._progress.set()
        if self._is_discarded:
            self.discard()
        else:
            self._work()


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestBody:
    """The two ways to receive the body of an upload. Both refuse it with ``truncated`` if the connection ends."""

    read: Callable[[], Awaitable[bytes]]
    """Returns a small body."""
    move: Callable[[Receiving, int], Awaitable[None]] | None
    """Moves a body of this length into a reception; ``None`` while an earlier request of the connection is answered."""
    ranged: Ranged | None = None
    """Set if the upload comes in ranges, and so outlasts its connections."""


class Incoming:
    """An upload in progress; can be interrupted until it is verified."""

    def __init__(self) -> None:
        self.received_bytes = 0
        self._task = asyncio.current_task()
        self._refusal: Refusal | None = None
        self.partial: PartialUpload | None = None
        """Its bytes, once all its ranges have arrived."""

    def count(self, received_bytes: int) -> None:
        """Note the bytes that its request has brought."""
        self.received_bytes = received_bytes

    def interrupt(self, refusal: Refusal) -> None:
        """Cancel the upload and answer with this refusal."""
        if self._refusal is None and self._task is not None:
            self._refusal = refusal
            self._task.cancel()

    def interrupted(self) -> Refusal | None:
        """Return the refusal if `interrupt` cancelled the task, which then continues."""
        if self._refusal is not None and self._task is not None:
            self._task.uncancel()
        return self._refusal


class UploadReceiver:
    """Receives and verifies uploads.

    Args:
        area: For bodies in progress.
        kernels: Scan the values.
        max_uploads: Concurrent uploads; further ones wait with their bodies unread.
        idle_seconds: An upload that receives nothing for this long is cancelled.
    """

    def __init__(self, area: StagingArea, kernels: KernelChoice, *, max_uploads: int, idle_seconds: float) -> None:
        self._area = area
        self._kernels = kernels
        self._upload_limit = asyncio.Semaphore(max_uploads)
        self._partials = PartialUploads(area, idle_seconds)
        self._idle_seconds = idle_seconds
        self._workers = ThreadPoolExecutor(max_workers=os.cpu_count() or 1, thread_name_prefix="verify")
        self._incoming: dict[int | range, Incoming] = {}
        self._delta: TensorSchema | None = None
        self._max_delta_bytes = 0
        self._layout: Layout | None = None
        self._has_exact_sums = False
        self.initial_bytes: int | None = None
        """The length that the last upload of the initial model has announced."""
        self._base: Base | None = None
        self._rounding: Rounding | None = None

    def expect(self, tensors: TensorSchema) -> None:
        """Prepare for updates of this model, before a round says what it asks for."""
        self._expect(tensors.as_delta())
        self._has_exact_sums = False
        self._rounding = None

    def expect_answers(self, layout: Layout, base: Base | None = None) -> None:
        """Prepare for the uploads of a round. ``base`` is as for `Verifier`."""
        self._expect(layout.schema)
        self._rounding = layout.rounding
        self._base = None if layout.rounding else base
        self._layout = layout
        self._has_exact_sums = bool(layout.exact.tensors)

    def _expect(self, upload: TensorSchema) -> None:
        if upload != self._delta:
            self._delta = upload
            self._max_delta_bytes = LENGTH_BYTES + max_header_bytes(upload) + upload.total_bytes
            self._area.expect(self._max_delta_bytes)
            self._kernels.prepare(upload.total_bytes)

    def end_round(self) -> None:
        """Free the room of the uploads that have arrived in part."""
        self._partials.drop_all()

    def stop_all(self, refusal: Refusal) -> None:
        """Cancel all uploads in progress and answer with this refusal. Ranges outlive the end of an attempt."""
        if refusal.code is not ErrorCode.ROUND_CLOSED:
            self.end_round()
        for incoming in list(self._incoming.values()):
            incoming.interrupt(refusal)

    async def receive(
        self, client: int, headers: UploadHeaders, attempt: Attempt, body: RequestBody, incoming: Incoming
    ) -> tuple[Contribution, VerifiedUpload]:
        """Receive and verify an upload that was admitted to an attempt.

        Raises:
            Refusal: A header or the body is wrong, or the upload was interrupted.
        """
        max_bytes = attempt.spec.max_model_bytes if attempt.round == 0 else self._max_delta_bytes
        length, examples = _check_headers(headers, max_bytes)
        if attempt.round == 0:
            self.initial_bytes = length
        async with self._upload_slot(client, body, incoming) as started:
            base = self._base
            rounding = self._rounding
            check = self._check(attempt.spec, examples)
            verifier = self._verifier(check, attempt, examples, length)
            header, staged = await self._verified(headers.digest, verifier, length, body, incoming)
        participant = attempt.participants[client]
        update = Contribution(
            client=client,
            name=participant.name,
            examples=examples,
            bytes=length,
            digest=headers.digest,
            received_seconds=0.0,  # set when it is folded
            transfer_seconds=time.monotonic() - started,
            labels=participant.labels,
            **dict(headers.training),
        )
        subtracted = base if HALVES_KEY in header.metadata else None
        return update, VerifiedUpload(
            header=header, staged=staged, limit=check.limit, base=subtracted, rounding=rounding
        )

    async def receive_sum(
        self, host: range, headers: UploadHeaders, attempt: Attempt, body: RequestBody, incoming: Incoming
    ) -> tuple[tuple[Contribution, ...], VerifiedSum]:
        """Receive and verify the partial sum of a host, which was admitted to an attempt.

        Raises:
            Refusal: A header or the body is wrong, or the upload was interrupted.
        """
        assert self._delta is not None
        assert attempt.sum_rule is not None
        clients = reach_of(host, attempt.spec.shared_ranges)
        max_bytes = SUM_BYTES * self._delta.elements + MAX_ENTRY_BYTES * min(len(clients), len(attempt.participants))
        length, _ = _check_headers(headers, max_bytes, SUM_MEDIA_TYPE)
        async with self._upload_slot(host, body, incoming) as started:
            verifier = SumVerifier(self._delta.elements, attempt.sum_rule, clients)
            entries, staged = await self._verified(headers.digest, verifier, length, body, incoming)
        seconds = time.monotonic() - started
        updates = tuple(_contribution(entry, attempt, seconds) for entry in entries)
        return updates, VerifiedSum(entries=entries, staged=staged)

    async def receive_masked(
        self, party: int, headers: UploadHeaders, attempt: Attempt, body: RequestBody, incoming: Incoming
    ) -> MaskedUpload:
        """Receive the masked input of a party, which was admitted to an attempt.

        Raises:
            Refusal: A header or the length is wrong, or the upload was interrupted.
        """
        assert self._layout is not None
        verifier = MaskedInputVerifier(self._layout, attempt)
        expected = verifier.total_bytes
        length, _ = _check_headers(headers, expected, MASKED_MEDIA_TYPE)
        if length != expected:
            detail = f"the masked input has {length} bytes, round {attempt.round} needs {expected}"
            raise Refusal(ErrorCode.WRONG_SHAPE, detail)
        async with self._upload_slot(party, body, incoming):
            _, staged = await self._verified(headers.digest, verifier, length, body, incoming)
        return verifier.upload(staged)

    async def receive_answer(
        self, party: int, headers: UploadHeaders, expected: int, body: RequestBody, incoming: Incoming
    ) -> Sink:
        """Receive a party's answer to a query, of which only length and digest can be verified.

        Raises:
            Refusal: A header or the length is wrong, or the upload was interrupted.
        """
        length, _ = _check_headers(headers, expected, ANSWER_MEDIA_TYPE)
        if length != expected:
            raise Refusal(ErrorCode.WRONG_SHAPE, f"the answer has {length} bytes, its query needs {expected}")
        async with self._upload_slot(party, body, incoming):
            is_inline = length <= INLINE_ANSWER_BYTES
            verifier = MaskedVerifier()
            _, staged = await self._verified(headers.digest, verifier, length, body, incoming, is_inline=is_inline)
            return staged

    @asynccontextmanager
    async def _upload_slot(self, sender: int | range, body: RequestBody, incoming: Incoming) -> AsyncIterator[float]:
        """Replace an older upload of a client or host, and wait for a slot; yield when the transfer began.

        Raises:
            IncompleteError: The upload comes in ranges, and this request does not complete it.
        """
        if body.ranged is None:
            self._partials.drop(sender)
        gathered = self._partials.whole(sender, body.ranged, incoming.count) if body.ranged else nullcontext()
        try:
            async with gathered as incoming.partial:
                older = self._incoming.get(sender)
                if older is not None:
                    older.interrupt(Refusal(ErrorCode.TRUNCATED, "a newer upload of this client replaced it"))
                self._incoming[sender] = incoming
                async with self._upload_limit:
                    yield incoming.partial.began if incoming.partial else time.monotonic()
        except asyncio.CancelledError:
            refusal = incoming.interrupted()
            if refusal is None:
                raise
            raise refusal from None
        finally:
            if self._incoming.get(sender) is incoming:
                del self._incoming[sender]

    def _check(self, spec: RoundSpec, examples: int) -> Check:
        if self._delta is None:  # there is no model yet
            return InitialCheck()
        max_summable = fitting(weight(spec, examples), len(spec.participants), spec.scale_bits)
        check = DeltaCheck(self._delta, self._kernels.current, max_summable)
        if self._rounding:
            return SumsCheck(self._rounding.upload, check)
        return SumsCheck(self._delta, check) if self._has_exact_sums else check

    def _verifier(self, check: Check, attempt: Attempt, examples: int, length: int) -> Verifier:
        spec = attempt.spec
        if rounding := self._rounding:
            factor = 1 if rounding.grids.is_shared else max(weight(spec, examples), 1)
            max_summable = fitting(factor, len(spec.participants), spec.scale_bits)
            return Verifier(RoundedCheck(rounding, check, max_summable), length, narrow=[DType.I8])
        has_float16 = attempt.round > 0 and spec.update_type is UpdateType.FLOAT16
        return Verifier(check, length, narrow=[DType.F16] if has_float16 else [], base=self._base)

    async def _verified(
        self,
        digest: str,
        verifier: BodyVerifier[Content_co],
        length: int,
        body: RequestBody,
        incoming: Incoming,
        *,
        is_inline: bool = False,
    ) -> tuple[Content_co, Sink]:
        """Receive a body, and return the verifier's result with the staged bytes. ``is_inline`` avoids threads."""
        if incoming.partial is not None:
            assert incoming.partial.sink is not None
            await self._feed(verifier, incoming.partial.sink)
            return verifier.finish(digest), incoming.partial.sink
        if length <= SMALL_BODY_BYTES:
            content = memoryview(await body.read())
            incoming.received_bytes = length
            verifier.feed(content)
            return verifier.finish(digest), Sink(length, content)
        if body.move is None:
            raise Refusal(ErrorCode.BAD_REQUEST, "send a large update after the answer to the previous request")
        try:
            await self._area.wait_for_room(length)
            sink = self._area.open(length)
        except OSError as error:
            raise Refusal(ErrorCode.STORAGE_FULL, f"the upload cannot be staged: {error}") from error
        stays_on_loop = is_inline and len(sink.space()) == length  # the whole body fits into the sink's memory
        reception = Reception(sink, verifier, workers=None if stays_on_loop else self._workers)
        watch = asyncio.create_task(self._watch(reception, incoming))
        try:
            await body.move(reception, length)
            await reception.room()
            return verifier.finish(digest), sink
        except BaseException:
            reception.discard()
            raise
        finally:
            incoming.received_bytes = reception.received_bytes
            watch.cancel()

    async def _watch(self, reception: Reception, incoming: Incoming) -> None:
        """Cancel an upload that receives nothing for a whole interval although there is room for more."""
        seen = 0
        had_room = False
        while reception.received_bytes != seen or not had_room:
            seen = reception.received_bytes
            had_room = bool(reception.space())
            await asyncio.sleep(self._idle_seconds)
        detail = f"nothing arrived for {self._idle_seconds:g} s after {seen} bytes"
        incoming.interrupt(Refusal(ErrorCode.TRUNCATED, detail))

    async def _feed(self, verifier: BodyVerifier[object], sink: Sink) -> None:
        """Pass a whole body to its verifier, in a thread."""

        def feed() -> None:
            for block in sink.blocks(0, sink.total_bytes):
                verifier.feed(block)

        feeding = asyncio.get_running_loop().run_in_executor(self._workers, feed)
        try:
            await asyncio.shield(feeding)
        except OSError as error:
            raise Refusal(ErrorCode.STORAGE_FULL, f"the upload cannot be read: {error}") from error
        finally:
            await asyncio.wait([feeding])  # after an interruption, the next request reads the same file


def _contribution(entry: SumEntry, attempt: Attempt, transfer_seconds: float) -> Contribution:
    """Return the record of an update in a partial sum. The machine refuses a client that is no participant."""
    participant = attempt.participants.get(entry.client)
    return Contribution(
        client=entry.client,
        name=participant.name if participant else "",
        examples=entry.examples,
        bytes=entry.bytes,
        digest=entry.digest,
        received_seconds=0.0,
        transfer_seconds=transfer_seconds,
        labels=participant.labels if participant else None,
        **vars(entry.training),
    )
