"""HTTP calls: requests, response parsing and protection against hostile peers."""

import asyncio
import gzip
import json
import socket
from contextlib import asynccontextmanager
from functools import partial

import aiohttp
import pytest

from fedjob_operator._adapters import http
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pods import through_api_server
from fedjob_operator._core.state.actions import (
    AskClients,
    ConfigureClient,
    Dismiss,
    FetchInfo,
    OpenRound,
    ReadRounds,
    ReadState,
    RecordEvaluation,
    ReportFailure,
    StartTask,
    WatchRound,
)
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._ports import CallError
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, __version__
from fedjob_protocol._messages.client_api import (
    Destination,
    Dismissal,
    EvaluationState,
    EvaluationView,
    ModelOrigin,
    TaskState,
    TrainingConfig,
)
from fedjob_protocol._privacy.credentials import credential, pod_holder
from fedjob_protocol._steps.api import StepTask, StepView
from fedjob_protocol.aggregator_api import EvaluationReport, FailureReport, ModelReference, Participant, RoundSpec
from fedjob_protocol.config import ClientConfig, DataConfig, ModelConfig
from tests.support.builders import UID, callee, chain_digest, info, record, seen
from tests.unit.operator.adapters.kube.pod_documents import JOB, ready

VIEW = seen().round(3).view
STATE = seen().aggregator().state
BASE = ModelReference(round=2, digest=chain_digest(2))
GOAL = Destination(
    term=1, attempt=2, boot_id="b", upload_url="http://a/u", failure_url="http://a/f", deadline_seconds=5
)
SPEC = RoundSpec(
    job_uid=UID,
    term=1,
    attempt=1,
    base=BASE,
    participants=(Participant(client=0, name="clients-0"),),
    clients_per_round=1,
    min_reports=1,
    deadline_seconds=60,
)
ORIGIN = ModelOrigin(**dict(BASE), model_url="http://a/m")
REPORT = FailureReport(job_uid=UID, term=1, attempt=1, boot_id="b", reason=Reason.CLIENT_LOST, message="gone")
RESULT = EvaluationReport(job_uid=UID, term=1, digest=chain_digest(3), metrics={"accuracy": 0.5})
ACCEPTED = StepView(round=3, state=TaskState.FETCHING, term=1, attempt=2)
EVALUATED = EvaluationView(base=BASE, state=EvaluationState.DONE, metrics={"accuracy": 0.5})
MEASURE = StepTask(job_uid=UID, purpose="Evaluation", round=BASE.round, clients=(0,), origin=ORIGIN)
MEASURED = StepView(purpose="Evaluation", round=BASE.round, state="Reported", answers={0: {"value": EVALUATED}})
STEP = StepTask(
    job_uid=UID, round=3, clients=(0,), origin=ORIGIN, config=TrainingConfig(seed=1), seeds={0: 1}, destination=GOAL
)
INFO = info(0)


class Peer:
    """A peer that records requests and sends canned responses, repeating the last one."""

    def __init__(self, *answers: bytes | None):
        self.answers = list(answers)
        self.requests = []
        self.url = ""
        self._hanging = []

    async def serve(self, reader, writer):
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        lines = head.split("\r\n")
        headers = dict(line.lower().split(": ", 1) for line in lines[1:] if line)
        body = await reader.readexactly(int(headers.get("content-length", 0)))
        self.requests.append((lines[0], headers, body))
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if answer is None:
            self._hanging.append(writer)
            return
        writer.write(answer)
        await writer.drain()
        writer.close()

    def hang_up(self):
        for writer in self._hanging:
            writer.close()


def answering(status: str, body: bytes, *headers: str) -> bytes:
    lines = [f"HTTP/1.1 {status}", f"Content-Length: {len(body)}", "Connection: close", *headers]
    return "\r\n".join([*lines, "", ""]).encode() + body


def document(model, *headers: str) -> bytes:
    return answering("200 OK", model.model_dump_json(by_alias=True).encode(), *headers)


@asynccontextmanager
async def connected(*answers: bytes | None):
    peer = Peer(*answers)
    server = await asyncio.start_server(peer.serve, "127.0.0.1", 0)
    peer.url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    try:
        async with aiohttp.ClientSession() as session:
            yield peer, HttpPrograms(session, job_key="secret")
    finally:
        peer.hang_up()
        server.close()
        await server.wait_closed()


def aggregator(url):
    return callee(PodRole.AGGREGATOR, url)


def client(url):
    return callee(PodRole.CLIENT, url)


def read_state(peer):
    return ReadState(pod=callee(PodRole.AGGREGATOR, peer.url))


CONFIG = ClientConfig(
    job_uid=UID, job_name="j", name="outside-1", model=ModelConfig(name="mlp"), data=DataConfig(name="digits")
)
NOTICE = Dismissal(job_uid=UID, reason=Reason.LATE_JOINER, message="too late")
CALLS = [
    (lambda url: ConfigureClient(pod=client(url), config=CONFIG), "PUT /v1/job", CONFIG, INFO),
    (lambda url: Dismiss(pod=client(url), notice=NOTICE), "POST /v1/dismissal", NOTICE, INFO),
    (lambda url: ReadState(pod=aggregator(url)), "GET /v1/state", None, STATE),
    (lambda url: FetchInfo(pod=client(url)), "GET /v1/info", None, INFO),
    (lambda url: OpenRound(pod=aggregator(url), round=3, spec=SPEC), "PUT /v1/rounds/3", SPEC, VIEW),
    (lambda url: WatchRound(pod=aggregator(url), round=3, attempt=1), "GET /v1/rounds/3?wait=5", None, VIEW),
    (
        lambda url: ReportFailure(pod=aggregator(url), client=7, round=3, report=REPORT),
        "PUT /v1/rounds/3/failures/7",
        REPORT,
        VIEW,
    ),
    (
        lambda url: RecordEvaluation(pod=aggregator(url), round=3, evaluation=RESULT),
        "PUT /v1/rounds/3/evaluation",
        RESULT,
        VIEW,
    ),
    (lambda url: StartTask(pod=client(url), round=3, task=STEP), "POST /v1/steps", STEP, ACCEPTED),
    (
        lambda url: AskClients(pod=callee(PodRole.EVALUATOR, url), task=MEASURE),
        "POST /v1/steps?wait=25",
        MEASURE,
        MEASURED,
    ),
]


HOLDERS = {
    "GET /v1/info": "client/0",
    "PUT /v1/job": "client/0",
    "POST /v1/dismissal": "client/0",
    "POST /v1/steps": "client/0",
    "POST /v1/steps?wait=25": "evaluator/0",
}
"""The callee, if it is not an aggregator."""


@pytest.mark.parametrize(("action", "line", "body", "answer"), CALLS, ids=[call[1] for call in CALLS])
async def test_an_action_becomes_one_request_and_its_answer_a_message(action, line, body, answer):
    async with connected(document(answer)) as (peer, programs):
        assert await programs.perform(action(peer.url)) == answer
        [(request, headers, sent)] = peer.requests
        assert request == f"{line} HTTP/1.1"
        assert headers["fedjob-protocol"] == str(PROTOCOL_VERSION)
        assert headers["fedjob-token"] == credential("secret", HOLDERS.get(line, "aggregator/0"))
        if body is None:
            assert sent == b""
        else:
            assert headers["content-type"] == "application/json"
            assert json.loads(sent) == json.loads(body.model_dump_json(by_alias=True))


async def failure_of(answer: bytes | None) -> CallError:
    async with connected(answer) as (peer, programs):
        with pytest.raises(CallError) as caught:
            await programs.perform(read_state(peer))
        assert f"GET {peer.url}/v1/state" in str(caught.value)
        return caught.value


@pytest.mark.parametrize("code", [ErrorCode.STALE_TERM, ErrorCode.STORAGE_FULL, ErrorCode.BAD_TOKEN])
async def test_a_problem_has_a_code_and_a_detail(code):
    refusal = Refusal(code, "what happened and what to do")
    body = refusal.problem().model_dump_json().encode()
    error = await failure_of(answering(f"{refusal.code.status} No", body))
    assert error.code == code
    assert "what happened and what to do" in str(error)


async def test_a_code_from_a_newer_release_is_passed_on():
    body = json.dumps({"title": "No", "status": 409, "detail": "new", "code": "too-modern", "extra": 1}).encode()
    assert (await failure_of(answering("409 Conflict", body))).code == "too-modern"


@pytest.mark.parametrize("body", [b"", b"<html>Bad gateway</html>", b"{}", b"[1]", b"\xff"])
async def test_an_error_without_a_problem_body_has_no_code(body):
    error = await failure_of(answering("502 Bad Gateway", body))
    assert error.code is None
    assert "status 502" in str(error)


@pytest.mark.parametrize(
    "body",
    [b"", b"nonsense", b"{", b"null", b"[]", b'{"protocol": 1}', b"\xff\xfe", b"[" * 100_000, b'{"bootId": NaN}'],
    ids=["empty", "nonsense", "cut off", "null", "a list", "incomplete", "no text", "deep", "no number"],
)
async def test_an_invalid_response_is_a_descriptive_error(body):
    error = await failure_of(answering("200 OK", body))
    assert error.code is None
    assert "the answer is not a valid AggregatorState" in str(error)


async def test_fields_of_a_newer_release_are_ignored():
    newer = json.loads(STATE.model_dump_json(by_alias=True)) | {"faults": "fine"}
    async with connected(answering("200 OK", json.dumps(newer).encode())) as (peer, programs):
        assert await programs.perform(read_state(peer)) == STATE


async def test_an_unreachable_peer_is_an_error():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{unused.getsockname()[1]}"
        async with aiohttp.ClientSession() as session:
            with pytest.raises(CallError, match=f"GET {url}/v1/state: ClientConnectorError"):
                await HttpPrograms(session, job_key="secret").perform(ReadState(pod=aggregator(url)))


async def test_a_timeout_is_an_error(monkeypatch):
    monkeypatch.setattr(http, "ANSWER_SECONDS", 0.05)
    assert "TimeoutError" in str(await failure_of(None))


@pytest.mark.parametrize(
    "answer", [document(STATE)[:-10], b"", b"\x00\x01\x02", b"HTTP/1.1 banana\r\n\r\n", b"HTTP/9.9 200 OK\r\n\r\n"]
)
async def test_a_truncated_or_non_http_response_is_an_error(answer):
    assert (await failure_of(answer)).code is None


@pytest.mark.parametrize("status", [b"200 OK", b"500 No"])
async def test_a_response_with_an_excessive_content_length_is_not_read(status):
    error = await failure_of(b"HTTP/1.1 %b\r\nContent-Length: 99999999999\r\n\r\n" % status)
    assert f"the answer has 99999999999 bytes, more than {http.MAX_ANSWER_BYTES}" in str(error)


async def test_an_endless_response_is_cut_off(monkeypatch):
    monkeypatch.setattr(http, "MAX_ANSWER_BYTES", 1000)
    chunk = b"200\r\n" + b" " * 0x200 + b"\r\n"
    endless = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk * 10
    assert "the answer has more than 1000 bytes" in str(await failure_of(endless))


async def test_a_small_response_cannot_expand_into_a_large_one(monkeypatch):
    monkeypatch.setattr(http, "MAX_ANSWER_BYTES", 100_000)
    bomb = gzip.compress(b" " * 10_000_000)
    assert len(bomb) < http.MAX_ANSWER_BYTES
    error = await failure_of(answering("200 OK", bomb, "Content-Encoding: gzip"))
    assert "the answer is not a valid AggregatorState" not in str(error)


async def test_redirects_are_not_followed():
    async with connected(document(STATE)) as (elsewhere, _):
        away = answering("307 Temporary Redirect", b"", f"Location: {elsewhere.url}/v1/state")
        async with connected(away) as (peer, programs):
            with pytest.raises(CallError):
                await programs.perform(read_state(peer))
        assert elsewhere.requests == []


@pytest.mark.parametrize(
    ("action", "answer"),
    [
        (lambda pod: ConfigureClient(pod=pod, config=CONFIG), INFO),
        (lambda pod: StartTask(pod=pod, round=3, task=STEP), ACCEPTED),
        (lambda pod: Dismiss(pod=pod, notice=NOTICE), INFO),
    ],
)
async def test_a_member_is_called_through_an_aggregator_with_the_matching_credential(action, answer):
    async with connected(document(answer)) as (peer, programs):
        member = callee(PodRole.CLIENT, f"{peer.url}/v1/members/1", index=1, relay=2)
        assert await programs.perform(action(member)) == answer
        ((line, headers, _),) = peer.requests
        assert "/v1/members/1/v1/" in line
        assert headers["fedjob-token"] == credential("secret", pod_holder("aggregator", 2))


async def test_a_long_answer_of_a_client_is_not_read():
    async with connected(answering("200 OK", b" " * (1 << 20) + b"x")) as (peer, programs):
        with pytest.raises(CallError, match="more than 1048576"):
            await programs.perform(FetchInfo(pod=client(peer.url)))


# Programs of another version


@pytest.mark.parametrize("status", ["200 OK", "426 Upgrade Required"])
async def test_a_program_with_another_protocol_is_refused_with_both_versions(status):
    body = STATE.model_dump_json(by_alias=True).encode()  # it may mean something else
    error = await failure_of(answering(status, body, "Fedjob-Protocol: 1", "Fedjob-Version: 0.4.0"))
    assert error.code == ErrorCode.UNSUPPORTED_PROTOCOL
    assert f"fedjob 0.4.0 (protocol 1) cannot work with fedjob {__version__} (protocol 3); upgrade" in str(error)


# Through the API server


def test_there_is_no_proxy_route_without_a_ready_pod():
    with pytest.raises(CallError, match="there is no ready pod at this address"):
        through_api_server("https://api", PodCache(JOB, list, set()), "http://10.0.0.9:1/v1/state")


async def test_proxied_calls_carry_their_credential():
    cache = PodCache(JOB, list, set())
    cache.replace([ready(index=3)], mark=0)
    async with connected(document(STATE)) as (peer, programs):
        programs.via = partial(through_api_server, peer.url, cache)
        await programs.perform(ReadState(pod=aggregator(cache.pods()[0].url)))
        [(line, headers, _)] = peer.requests
        assert line.startswith("GET /api/v1/namespaces/lab/pods/https:mnist-client-3-0:")
        assert line.endswith("/proxy/v1/state HTTP/1.1")
        assert headers["fedjob-token"] == credential("secret", "aggregator/0")


async def test_a_record_that_is_too_large_for_a_page_is_read_from_the_view_of_its_round():
    too_large = b"HTTP/1.1 200 OK\r\nContent-Length: 70000000\r\n\r\n"
    committed = VIEW.model_copy(update={"record": record(3, 0, 1)})
    async with connected(too_large, document(committed)) as (peer, programs):
        page = await programs.perform(ReadRounds(pod=aggregator(peer.url), since=3))
    assert (page.rounds, page.more) == ([committed.record], True)
    assert peer.requests[1][0].startswith("GET /v1/rounds/3 ")
