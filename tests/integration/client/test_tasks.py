"""Task handling in a real client process, against a small fake aggregator."""

import asyncio
import itertools
import json
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from aiohttp import web

from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES
from fedjob_protocol._numerics.tensors import encode, sha256_of, xxh3_of
from tests.integration.client_support import (
    SHOWN,
    Api,
    Behaviour,
    Client,
    FakeAggregator,
    a_client,
    a_config,
    an_aggregator,
    an_api,
)
from tests.support.waiting import async_wait_until

rounds = itertools.count(1)
terms = itertools.count(1, step=2)


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Client]:
    with a_client(tmp_path_factory.mktemp("client"), a_config()) as started:
        yield started


@pytest.fixture
async def aggregator() -> AsyncIterator[FakeAggregator]:
    """An aggregator with a higher term than in earlier tests, because the client process is shared."""
    async with an_aggregator() as started:
        started.term = next(terms)
        yield started


@pytest.fixture
async def api(client: Client) -> AsyncIterator[Api]:
    async with an_api(client.url) as calls:
        yield calls


@pytest.fixture
def number() -> int:
    """A round of the test's own."""
    return next(rounds)


async def ended(api: Api, aggregator: FakeAggregator, number: int) -> dict[str, Any]:
    """Train a round and return the finished task."""
    await api.train(number, aggregator.task(number))
    return await api.until(number, "Reported", "Failed")


def refusing(status: int, code: str) -> Behaviour:
    """Read a request, and answer it with a problem."""

    async def behave(request: web.Request) -> web.Response:
        await request.read()
        body = {"title": "no", "status": status, "detail": "the explanation", "code": code}
        return web.json_response(body, status=status, content_type="application/problem+json")

    return behave


async def bad_gateway(request: web.Request) -> web.Response:
    await request.read()
    return web.Response(status=502, text="<html>")


async def cut(request: web.Request) -> web.StreamResponse:
    """Send half of a response, then stop."""
    response = web.StreamResponse(headers={"Content-Length": "1000"})
    await response.prepare(request)
    await response.write(b"half")
    assert request.transport is not None
    request.transport.abort()
    return response


async def hang_up(request: web.Request) -> web.StreamResponse:
    """Drop the connection in the middle of an upload."""
    assert request.transport is not None
    request.transport.abort()
    return web.Response()


async def test_a_task_is_trained_and_its_delta_uploaded(api, aggregator, number):
    view = await api.train(number, aggregator.task(number))
    assert view["state"] in {"Fetching", "Training", "Uploading"}
    await async_wait_until(lambda: aggregator.uploads, "the upload")
    view = await api.until(number, "Reported")
    (upload,) = aggregator.uploads
    assert upload.arrays()["w"].tolist() == [1, 1, 1, 1]
    assert upload.arrays()["w"].dtype == np.float32
    headers = upload.headers
    assert "Transfer-Encoding" not in headers
    expected = {
        "Content-Length": str(len(upload.body)),
        "Content-Type": "application/vnd.safetensors",
        "Fedjob-Token": SHOWN,
        "Fedjob-Protocol": "3",
        "Fedjob-Job-Uid": "job-1",
        "Fedjob-Term": str(aggregator.term),
        "Fedjob-Attempt": "1",
        "Fedjob-Boot-Id": "boot-a",
        "Fedjob-Examples": "7",
        "Fedjob-Digest": xxh3_of(upload.body),
    }
    assert {name: headers[name] for name in expected} == expected
    report = json.loads(headers["Fedjob-Training"])
    assert report["metrics"] == {"loss": 1 / number}
    assert report["trainSeconds"] >= 0
    assert report["machine"].endswith(", threads 1")
    assert (view["trainings"], view["epoch"], view["epochs"], view["transfersRepeated"]) == (1, 1, 2, 0)


async def test_the_same_work_is_trained_once_although_its_destination_changes(client, api, aggregator, number):
    async def send(label: str, **to: int) -> dict[str, Any]:
        return await api.train(number, aggregator.task(number, aggregator.destination(label, **to)))

    client.hold()
    aggregator.serve(w=np.full(4, 8, dtype=np.float32))
    later = aggregator.term + 1
    await send("first")
    await api.until(number, "Training")
    await send("second", attempt=2)
    view = await send("third", term=later)
    assert (view["state"], view["term"], view["attempt"]) == ("Training", later, 1)
    client.release()
    await api.until(number, "Reported")
    await send("fourth", term=later, attempt=2)
    await async_wait_until(lambda: len(aggregator.uploads) == 2, "the second upload")
    view = await api.until(number, "Reported")
    # Terms that are over do not count any more.
    late = aggregator.task(number, aggregator.destination("fifth", attempt=9))
    status, answer = await api.call("POST", "/v1/steps", late)
    assert [upload.label for upload in aggregator.uploads] == ["third", "fourth"]
    assert aggregator.uploads[0].body == aggregator.uploads[1].body
    assert client.notes().count(f"train {number}") == 1
    assert view["trainings"] == 1
    assert aggregator.fetches == 1
    assert (status, answer["code"]) == (412, "stale-term")


async def test_the_model_download_is_retried_until_it_is_complete(api, aggregator, number):
    async def damaged(_request: web.Request) -> web.StreamResponse:
        return web.Response(body=aggregator.model[:-1] + b"\x7f")

    aggregator.serve(w=np.full(4, 9, dtype=np.float32))
    aggregator.on_fetch.extend([bad_gateway, damaged, cut])
    view = await ended(api, aggregator, number)
    assert (view["state"], view["transfersRepeated"]) == ("Reported", 2), "a download that broke goes on in its try"
    assert aggregator.fetches == 4


async def test_a_model_that_is_known_is_not_fetched_again(api, aggregator):
    for number in (next(rounds), next(rounds)):
        await ended(api, aggregator, number)
    assert aggregator.fetches <= 1
    assert len(aggregator.uploads) == 2


async def test_the_update_is_sent_again_until_it_arrives(client, api, aggregator, number):
    aggregator.on_upload.extend([hang_up, bad_gateway, refusing(400, "digest-mismatch")])
    view = await ended(api, aggregator, number)
    assert view["state"] == "Reported"
    # A connection that breaks while it is reused is retried by the HTTP library as well.
    assert 2 <= view["transfersRepeated"] <= 3
    assert view["trainings"] == 1
    assert len(aggregator.uploads) == 1
    assert client.notes().count(f"train {number}") == 1


@pytest.mark.parametrize(
    ("status", "code", "state", "reports"),
    [(409, "already-reported", "Reported", 0), (409, "round-closed", "Failed", 0), (422, "wrong-shape", "Failed", 1)],
)
async def test_an_answer_that_is_final_ends_the_task(api, aggregator, number, status, code, state, reports):
    aggregator.on_upload.append(refusing(status, code))
    view = await ended(api, aggregator, number)
    await async_wait_until(lambda: len(aggregator.failures) == reports, "the failure report")
    assert (view["state"], view["transfersRepeated"]) == (state, 0)
    if state == "Failed":
        assert (view["reason"], view["message"]) == ("UpdateRefused", f"{code}: the explanation")


@pytest.mark.parametrize(
    ("parameters", "reason", "message", "trainings"),
    [
        ({"fail": True}, "TrainerError", "ValueError: the sensor is broken", 2),
        ({"nan": True}, "NonFiniteUpdate", "train returned 'w' with 1 of 4 values that are not finite", 1),
    ],
)
async def test_a_trainer_that_fails_is_reported_in_one_line(
    client, api, aggregator, number, parameters, reason, message, trainings
):
    await api.train(number, aggregator.task(number, **parameters))
    await async_wait_until(lambda: aggregator.failures, "the failure report")
    view = await api.view(number)
    # Another attempt trains again after an exception: it may be transient.
    await api.train(number, aggregator.task(number, aggregator.destination("b", attempt=2), **parameters))
    await async_wait_until(lambda: len(aggregator.failures) == 2, "the second failure report")
    report = json.loads(aggregator.failures[0].body)
    assert report["reason"] == view["reason"] == reason
    assert report["message"] == view["message"]
    assert view["message"].startswith(message)
    assert [report[name] for name in ("jobUid", "term", "attempt", "bootId")] == ["job-1", aggregator.term, 1, "boot-a"]
    assert aggregator.failures[1].label == "b"
    assert client.notes().count(f"train {number}") == trainings
    assert ("Traceback" in report["traceback"]) == (reason == "TrainerError")
    assert not aggregator.uploads


async def test_a_failed_download_is_reported_without_the_traceback_of_an_earlier_failure(api, aggregator):
    first, second = next(rounds), next(rounds)
    await api.train(first, aggregator.task(first, fail=True))
    await async_wait_until(lambda: aggregator.failures, "the failure report")
    aggregator.serve(w=np.full(4, 10, dtype=np.float32))
    aggregator.on_fetch.append(refusing(404, "not-found"))
    await api.train(second, aggregator.task(second))
    await async_wait_until(lambda: len(aggregator.failures) == 2, "the second failure report")
    raised, refused = (json.loads(failure.body) for failure in aggregator.failures)
    assert "the sensor" in raised["traceback"]
    assert (refused["reason"], refused["traceback"]) == ("TransferFailed", "")


async def test_a_newer_round_stops_an_older_one(client, api, aggregator):
    first, second = next(rounds), next(rounds)
    client.hold()
    await api.train(first, aggregator.task(first))
    await api.until(first, "Training")
    await api.train(second, aggregator.task(second, aggregator.destination("second")))
    assert (await api.call("GET", f"/v1/rounds/{first}"))[0] == 404
    client.release()
    await api.until(second, "Reported")
    assert [upload.label for upload in aggregator.uploads] == ["second"]


async def test_a_large_update_uses_expect_and_is_sent_in_blocks(api, aggregator, number):
    asked = []

    async def refuse(request: web.Request) -> web.StreamResponse:
        asked.append(request.headers["Expect"])
        return web.Response(status=503)

    aggregator.serve(w=np.zeros(700_000, dtype=np.float32))
    aggregator.on_expect.append(refuse)
    view = await ended(api, aggregator, number)
    assert asked == ["100-continue"]
    assert (view["state"], view["transfersRepeated"]) == ("Reported", 1)
    (upload,) = aggregator.uploads
    assert len(upload.body) > 2_800_000
    assert upload.headers["Fedjob-Digest"] == xxh3_of(upload.body)
    assert (upload.arrays()["w"] == 1).all()


async def test_a_server_without_expect_support_still_gets_the_update(api, aggregator, number):
    async def never_respond(_request: web.Request) -> None:
        """Leave the client waiting for its permission."""

    aggregator.serve(w=np.ones(700_000, dtype=np.float32))
    aggregator.on_expect.append(never_respond)
    view = await ended(api, aggregator, number)
    assert (view["state"], view["transfersRepeated"]) == ("Reported", 0)
    assert len(aggregator.uploads) == 1


async def test_a_model_that_is_too_large_is_not_read(api, aggregator, number):
    aggregator.serve(w=np.full(50, 3.0))
    await api.train(number, aggregator.task(number) | {"origin": aggregator.origin(number - 1, maxModelBytes=100)})
    await async_wait_until(lambda: aggregator.failures, "the failure report")
    view = await api.view(number)
    assert view["reason"] == "TransferFailed"
    assert "the limit is 100; raise spec.model.maxBytes" in view["message"]


async def test_the_initial_model_is_uploaded_whole(api, aggregator):
    status, view = await api.call("POST", "/v1/steps", aggregator.initial_task())
    assert (status, view["round"]) == (200, 0)
    await api.until(0, "Reported")
    (upload,) = aggregator.uploads
    assert upload.arrays()["w"].tolist() == [4, 4, 4, 4]
    assert upload.headers["Fedjob-Examples"] == "10"


async def test_invalid_requests_get_a_problem_response(api, aggregator):
    task = aggregator.task(900)
    answers = {
        "bad-token": await api.call("GET", "/v1/info", Fedjob_Token="guess"),
        "unsupported-protocol": await api.call("GET", "/v1/info", Fedjob_Protocol="7"),
        "wrong-job": await api.call("POST", "/v1/steps", task | {"jobUid": "job-2"}),
        "wrong-base": await api.call("POST", "/v1/steps", task | {"round": 899}),
        "not-found": await api.call("POST", "/train"),
        "bad-request": await api.call("POST", "/v1/steps", task | {"origin": {"modelUrl": "file:///etc/passwd"}}),
        "method-not-allowed": await api.call("PUT", "/v1/info"),
        "too-large": await api.call("POST", "/predict", Content_Length=str(MAX_JSON_BODY_BYTES + 1)),
    }
    assert {answer["code"] for _, answer in answers.values()} == set(answers)
    assert [status for status, _ in answers.values()] == [401, 426, 409, 409, 404, 422, 405, 413]
    assert all(answer.keys() >= {"title", "detail", "status"} for _, answer in answers.values())


async def test_a_client_reports_its_identity(api):
    _, info = await api.call("GET", "/v1/info")
    _, health = await api.call("GET", "/health")
    assert (await api.call("GET", "/ready"))[0] == 200
    assert (info["jobUid"], info["role"], info["index"], info["name"]) == ("job-1", "Trainer", 2, "clients-2")
    assert (info["examples"], info["backend"]) == (10, "cpu")
    assert health["status"] == "ok"
    assert health["cuda_available"] in {True, False}


async def test_a_model_is_evaluated_once_and_predicts(client, api, aggregator):
    aggregator.serve(w=np.full(4, 2, dtype=np.float32))
    aggregator.on_fetch.append(cut)
    task = aggregator.evaluation(70)
    views = await asyncio.gather(*(api.call("POST", "/v1/steps?wait=20", task) for _ in range(3)))
    _, again = await api.call("POST", "/v1/steps", task)
    status, prediction = await api.call("POST", "/predict", {"inputs": [1.5, 2]})
    assert all(view == again for _, view in views)
    again = again["answers"]["2"]["value"]
    assert (again["state"], again["metrics"], again["examples"]) == ("Done", {"mean": 2.0}, 4)
    assert (again["reason"], again["message"]) == ("NonFiniteMetric", "left out because they are not finite: auc")
    assert client.notes().count("evaluate 70") == 1
    assert aggregator.fetches == 2
    assert (status, prediction) == (200, {"outputs": [3.5, 4.0], "round": 70})


async def test_a_model_that_has_moved_is_fetched_from_where_it_is_now(client, api, aggregator):
    # An aggregator that is started again has another address: the old one was tried until the evaluation failed.
    aggregator.serve(w=np.full(4, 3, dtype=np.float32))
    _, before = await api.call("POST", "/v1/steps", aggregator.evaluation(80, modelUrl="http://127.0.0.1:1/model"))
    _, view = await api.call("POST", "/v1/steps?wait=20", aggregator.evaluation(80))
    assert before["answers"] == {}
    assert view["answers"]["2"]["value"]["metrics"] == {"mean": 3.0}
    assert client.notes().count("evaluate 80") == 1


async def initial(api: Api, aggregator: FakeAggregator, **more: Any) -> dict[str, Any]:
    """Request an initial model and return the finished task."""
    await api.call("POST", "/v1/steps", aggregator.initial_task(**more))
    return await api.until(0, "Reported", "Failed")


async def test_another_jobs_model_is_fetched_with_its_token_and_never_with_the_own_token(api, aggregator):
    aggregator.serve(w=np.full(4, 11, dtype=np.float32))
    origin = {"round": 3, "digest": aggregator.digest, "modelUrl": f"{aggregator.url}/model", "token": "it"}
    await initial(api, aggregator, origin=origin)
    assert aggregator.uploads[0].arrays()["w"].tolist() == [11, 11, 11, 11]
    assert aggregator.tokens == ["it"]


async def test_a_job_that_starts_from_a_checkpoint_uploads_it(tmp_path: Path, aggregator):
    start = np.array([1, 2, 3, 4], np.float32)
    data = encode({"w": start}, {"fedjob.round": "12"})
    (tmp_path / "start.safetensors").write_bytes(data)
    config = a_config(model_file=str(tmp_path / "start.safetensors"), model_digest=sha256_of(data))
    with a_client(tmp_path, config) as client:
        async with an_api(client.url) as api:
            _, prediction = await api.call("POST", "/predict", {"inputs": [1]})
            await initial(api, aggregator)
    assert prediction == {"outputs": [2.0], "round": 12}
    assert aggregator.uploads[0].arrays()["w"].tolist() == start.tolist()


async def test_a_checkpoint_with_other_tensors_than_the_trainers_model_is_not_uploaded(tmp_path: Path, aggregator):
    (tmp_path / "start.safetensors").write_bytes(encode({"w": np.zeros(5)}))
    with a_client(tmp_path, a_config(model_file=str(tmp_path / "start.safetensors"))) as client:
        async with an_api(client.url) as api:
            view = await initial(api, aggregator)
    assert view["reason"] == "ArchitectureMismatch"
    assert "tensor 'w' has shape [5], expected [4]" in view["message"]
    assert aggregator.uploads == []
