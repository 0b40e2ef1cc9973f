"""Fetch models, verified by their digest, and send updates and failure reports.

`Transfer` has a method for each route of the aggregator that a client calls. As a rule, the runner of a task decides
about retries, from `TransferError.retryable`. The argument ``about`` describes a message for the audit log of a member.
"""

import asyncio
import json
import math
import secrets
import sys
from collections.abc import Sequence
from dataclasses import replace
from http import HTTPStatus
from typing import Final

import aiohttp
from pydantic import ValidationError

from fedjob_client._policy.outgoing import OTHER, Outgoing
from fedjob_client._tasks.machine import pause_seconds
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.body import Body, LazyBody
from fedjob_client._tasks.transfer.connection import SHORTEST_TRY_SECONDS, SILENCE_SECONDS, Connection
from fedjob_client._tasks.transfer.download import Download
from fedjob_client._tasks.transfer.model_cache import ModelCache
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm
from fedjob_client._tasks.transfer.responses import TransferError, read_bounded
from fedjob_client._tasks.transfer.session import open_session
from fedjob_client._training.encoding import EncodedUpdate, encoded_bytes, evenly_spaced
from fedjob_client._training.model_files import LoadedModel
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import Destination, ModelOrigin
from fedjob_protocol._messages.partial_sums import SUM_MEDIA_TYPE, SumReceipt
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._messages.query_api import ANSWER_MEDIA_TYPE, HOLD_SECONDS, SESSION_HEADER
from fedjob_protocol._numerics.tensors import xxh3_of
from fedjob_protocol._privacy.secure_api import MASKED_MEDIA_TYPE
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._steps.query_format import MAX_QUERY_BYTES
from fedjob_protocol._transfer.download import FAR, NEAR
from fedjob_protocol.aggregator_api import FailureReport, TrainingReport

__all__ = ["Transfer", "TransferError", "open_session", "training_header"]

EXPECT_ANSWER_BYTES: Final = 16 << 20
"""Only larger answers to a query wait for ``100 Continue``. Few are refused, and that round trip delays all parties."""


class Transfer(Connection):
    """Calls the aggregator's API, and keeps the last model. All methods raise `TransferError`.

    Redirects are not followed, since they would send the client's token to another server.

    Args:
        session: HTTP session; closed by the caller.
        job_uid: The job that updates belong to.
        roots: URLs of a member's servers. The current one replaces scheme and host of all URLs in tasks: the
            client reaches the aggregator by another address than the pods, and sends its updates to no other server.
        recorder: The client's metrics.
    """

    def __init__(
        self,
        session: aiohttp.ClientSession,
        *,
        job_uid: str,
        roots: Sequence[str] = (),
        recorder: MetricsRecorder | None = None,
    ) -> None:
        super().__init__(session, roots)
        self._recorder = recorder or MetricsRecorder()
        self.job_uid = job_uid
        self._models = ModelCache(self._download, lambda: self.job_uid)
        self.max_model_bytes = sys.maxsize
        """Largest model that a member downloads, whatever its server says."""
        self._broken_download: Download | None = None
        """The last download, if it broke off."""

    @property
    def model(self) -> LoadedModel | None:
        """The last model."""
        return self._models.last

    @model.setter
    def model(self, model: LoadedModel | None) -> None:
        self._models.last = model

    async def load(
        self, source: ModelOrigin, *, seconds: float, with_state: bool = False, form: ModelForm = CHECKPOINT
    ) -> LoadedModel:
        """Return a model, fetched unless it is the last one; ``with_state`` adds the arrays of the algorithm."""
        return await self._models.load(source, seconds=seconds, with_state=with_state, form=form)

    async def load_with_retries(
        self, source: ModelOrigin, *, silence_seconds: float, with_state: bool = False, form: ModelForm = CHECKPOINT
    ) -> LoadedModel:
        """Return a model; retry for as long as the download makes progress.

        Args:
            source: The model.
            silence_seconds: Time limit for the retries after a failure. It begins anew whenever a try gets further.
            with_state: As for `load`.
            form: The same.

        Raises:
            TransferError: The time limit has passed, or a retry would fail as well.
        """
        clock = asyncio.get_running_loop().time
        retry_until = math.inf
        most_bytes = -1
        failures = 0
        while True:
            try:
                return await self.load(source, seconds=math.inf, with_state=with_state, form=form)
            except TransferError as error:
                kept_bytes = self._broken_download.kept_bytes if self._broken_download else 0
                if kept_bytes > most_bytes:
                    most_bytes = kept_bytes
                    retry_until = clock() + silence_seconds
                    failures = 0
                failures += 1
                pause = pause_seconds(failures, secrets.token_hex())
                if not error.retryable or clock() + pause >= retry_until:
                    raise
            await asyncio.sleep(pause)

    async def fetch(self, model: ModelOrigin, *, seconds: float) -> tuple[memoryview, str]:
        """Return a model's file and its digest; verify the size and, if it is known, the digest."""
        download = await self._download(model, seconds, CHECKPOINT)
        return download.data, download.digest

    async def _download(self, model: ModelOrigin, seconds: float, form: ModelForm) -> Download:
        """Fetch a file. If this call fails or is cancelled, the next one for that file goes on."""
        headers = {"Accept-Encoding": "identity", **self._token_header()}
        if model.token is not None:
            headers[routes.TOKEN_HEADER] = model.token  # instead of the client's own
        url = self._url(model.model_url)
        is_member = bool(self._roots)
        is_of_other_job = model.token and model.digest and not is_member  # from model.initFrom.federatedJob
        other_job = model if is_of_other_job else None
        download = Download(model, min(model.max_model_bytes, self.max_model_bytes), form, FAR if is_member else NEAR)
        broken = self._broken_download
        if broken is not None and (broken.model, broken.form) == (model, form):
            download = broken
        self._broken_download = broken = None
        headers |= download.headers()
        try:
            await download.fetch(
                lambda further: self._request(
                    "GET", url, {**headers, **further}, seconds=math.inf, other_job=other_job
                ),
                max(seconds, SHORTEST_TRY_SECONDS),
            )
        except (TransferError, asyncio.CancelledError):
            self._broken_download = download
            raise
        self._recorder.received_bytes.inc(len(download.data))
        download.verify()
        return download

    async def upload(
        self, target: Destination, update: EncodedUpdate, *, seconds: float, about: Outgoing = OTHER
    ) -> None:
        """Send an update without copying it."""
        headers = self._upload_headers(target, update, routes.SAFETENSORS_MEDIA_TYPE)
        audited = {"examples": update.examples, **json.loads(headers[routes.TRAINING_HEADER])}
        await self._put(target.upload_url, headers, update, seconds=seconds, about=replace(about, told=audited))
        self._recorder.sent_bytes.inc(update.size)

    async def upload_sum(
        self, target: Destination, url: str, body: EncodedUpdate, *, seconds: float, about: Outgoing = OTHER
    ) -> SumReceipt:
        """Send the sum of the updates of several clients of this process."""
        headers = self._upload_headers(target, body, SUM_MEDIA_TYPE)
        async with self._request("PUT", self._url(url), headers, body, seconds=seconds, about=about) as response:
            answer = await read_bounded(response, routes.MAX_JSON_BODY_BYTES)
        self._recorder.sent_bytes.inc(body.size)
        try:
            return SumReceipt.model_validate_json(answer)
        except ValidationError as error:
            raise TransferError(f"{url} does not answer with a receipt", retryable=True) from error

    async def report_ready(self, url: str, report: ReadyReport, *, seconds: float, about: Outgoing = OTHER) -> None:
        """Tell the aggregator that a party has its input for a secure sum."""
        about = replace(about, told=report.model_dump(mode="json", by_alias=True, include={"ready", "reports"}))
        await self.send_json("PUT", self._url(url), report.model_dump_json(by_alias=True), seconds=seconds, about=about)

    async def upload_masked(
        self, target: Destination, masked: memoryview | LazyBody, *, seconds: float, about: Outgoing = OTHER
    ) -> None:
        """Send the masked input of a party."""
        body = masked if isinstance(masked, LazyBody) else encoded_bytes(masked)
        headers = self._upload_headers(target, body, MASKED_MEDIA_TYPE)
        await self._put(target.upload_url, headers, body, seconds=seconds, about=about)
        self._recorder.sent_bytes.inc(body.size)

    async def send_answer(
        self, task: StepTask, session: str, number: int, body: EncodedUpdate, *, seconds: float, about: Outgoing
    ) -> bytes | None:
        """Send a party's message about the queries of a round; return the next query, if it is there soon."""
        url, headers = self._query_url_and_headers(task, session, number)
        is_joining = number == 0
        media_type = "application/json" if is_joining else ANSWER_MEDIA_TYPE
        headers |= {"Content-Type": media_type, routes.DIGEST_HEADER: body.digest, routes.EXAMPLES_HEADER: "0"}
        query = None
        # The aggregator holds its response until the next query is there. That wait may run past the deadline.
        seconds = max(seconds, 0) + 2 * HOLD_SECONDS
        if self._goes_in_ranges(body):
            await self._put(url, headers, body, seconds=seconds, about=about)
        else:
            async with self._put_whole(
                self._url(url), headers, body, seconds=seconds, about=about, expect_bytes=EXPECT_ANSWER_BYTES
            ) as response:
                query = await _query_in(response)
        self._recorder.sent_bytes.inc(body.size)
        return query

    async def await_query(self, task: StepTask, session: str, number: int, *, seconds: float) -> bytes | None:
        """Return the query that follows a party's message; ``None`` if there is none yet."""
        url, headers = self._query_url_and_headers(task, session, number)
        async with self._request("GET", self._url(url), headers, seconds=max(seconds, SILENCE_SECONDS)) as response:
            return await _query_in(response)

    def _query_url_and_headers(self, task: StepTask, session: str, number: int) -> tuple[str, dict[str, str]]:
        assert task.queries is not None
        assert task.destination is not None
        headers = {SESSION_HEADER: session, "Accept-Encoding": "identity", **self._attempt_headers(task.destination)}
        return f"{task.queries.url}/{number}", headers

    def _attempt_headers(self, target: Destination) -> dict[str, str]:
        return {
            routes.JOB_HEADER: self.job_uid,
            routes.TERM_HEADER: str(target.term),
            routes.ATTEMPT_HEADER: str(target.attempt),
            routes.BOOT_HEADER: target.boot_id,
            **self._token_header(),
        }

    def _upload_headers(self, target: Destination, update: Body, media_type: str) -> dict[str, str]:
        return {
            "Content-Type": media_type,
            routes.EXAMPLES_HEADER: str(update.examples),
            routes.DIGEST_HEADER: update.digest,
            routes.TRAINING_HEADER: training_header(update.report),
            **self._attempt_headers(target),
        }

    async def report_failure(
        self,
        target: Destination,
        reason: Reason,
        message: str,
        *,
        traceback: str,
        seconds: float,
        about: Outgoing = OTHER,
    ) -> None:
        """Report to the aggregator that this client sends no update."""
        report = FailureReport(
            job_uid=self.job_uid,
            term=target.term,
            attempt=target.attempt,
            boot_id=target.boot_id,
            reason=reason,
            message=message,
            traceback=traceback,
        )
        url = self._url(target.failure_url)
        about = replace(about.failing(reason, message), told={"traceback": traceback} if traceback else None)
        try:
            await self.send_json("PUT", url, report.model_dump_json(by_alias=True), seconds=seconds, about=about)
        except TransferError as error:
            if error.code is None:  # the refusal is a proxy's, so the aggregator still waits for this report
                error.retryable = True
            raise


async def _query_in(response: aiohttp.ClientResponse) -> bytes | None:
    if response.status == HTTPStatus.NO_CONTENT:
        return None
    data = await read_bounded(response, MAX_QUERY_BYTES)
    if xxh3_of(data) != response.headers.get(routes.DIGEST_HEADER):
        message = f"{response.url} answers with a damaged query"
        raise TransferError(message, retryable=True, code=ErrorCode.DIGEST_MISMATCH)
    return data


def training_header(report: TrainingReport) -> str:
    """Return a report as JSON in ASCII. If it is too long, leave out epochs, then metrics."""
    epochs = report.epochs
    kept_epochs = len(epochs)
    while len(text := report.model_dump_json(by_alias=True, ensure_ascii=True)) > routes.MAX_REPORT_BYTES:
        if kept_epochs:
            kept_epochs //= 2
            report = report.model_copy(update={"epochs": evenly_spaced(epochs, kept_epochs)})
        else:
            all_but_last = list(report.metrics.items())[:-1]
            report = report.model_copy(update={"metrics": dict(all_but_last)})
    return text
