"""Rounds over HTTP: the real application, from the first upload to the round log."""

import asyncio
import json

import numpy as np
import pytest

from fedjob_aggregator._storage.disk import Disk
from fedjob_operator._api.types import MAX_CLIENTS
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol.aggregator_api import MAX_PARTICIPANTS, LoggedFailures
from tests.unit.aggregator.harness import JOB, delta, full, running, spec


def evaluation(record, **changes):
    return {"jobUid": JOB, "term": 1, "digest": record["digest"], "metrics": {"accuracy": 0.5}, "examples": 9} | changes


async def refused(call):
    status, problem, headers = await call
    assert headers["Content-Type"] == "application/problem+json"
    assert status == problem["status"] == ErrorCode(problem["code"]).status
    return problem["code"]


async def test_the_record_has_the_clients_name_labels_and_metrics(api):
    await api.initialise()
    participants = [{"client": 0, "name": "a", "labels": [3, 0, 7]}, {"client": 1, "name": "b"}]
    await api.open(1, participants=participants, clientsPerRound=2)
    measured = {"trainSeconds": 1.5, "metrics": {"loss": 1}, "epochs": [{"epoch": 1, "loss": 2.5}], "machine": "x86_64"}
    by_a_newer_client = json.dumps({**measured, "unknown": 1})
    assert (await api.upload(1, 0, **{"Fedjob-Training": by_a_newer_client}))[0] == 200
    assert (await api.upload(1, 1))[0] == 200
    first, second = (await api.wait(1))["record"]["contributors"]
    assert (first["name"], first["labels"], first["metrics"]) == ("a", [3, 0, 7], {"loss": 1.0})
    assert (first["trainSeconds"], first["machine"]) == (1.5, "x86_64")
    assert 0 < first["transferSeconds"] <= first["receivedSeconds"]
    assert (second["name"], second["metrics"]) == ("b", {})
    assert not {"labels", "machine"} & set(second)
    log = (await api.get("/v1/rounds?since=1"))["rounds"]
    assert log[0]["contributors"][0]["epochs"] == [{"epoch": 1.0, "loss": 2.5}]


async def test_the_last_failures_are_kept_although_no_round_is_committed(tmp_path):
    async with running(tmp_path) as api:
        await api.initialise()
        for attempt in range(1, 53):
            await api.open(1, attempt=attempt, clients=2)
            for client in (0, 1):
                message = f"ValueError: {attempt} \x1b[2J"
                await fail(api, 1, client, attempt=attempt, message=message, traceback="line 1\nline 2")
    async with running(tmp_path) as api:
        failures = LoggedFailures.model_validate(await api.get("/v1/failures")).failures
    expected = [(attempt, client) for attempt in range(3, 53) for client in (0, 1)]
    assert [(item.attempt, item.client) for item in failures] == expected
    last = failures[-1]
    assert (last.round, last.reason, last.traceback) == (1, "TrainerError", "line 1\nline 2")
    assert len((tmp_path / "failures.jsonl").read_text().splitlines()) == 100


async def fail(api, round_number, client, **changes):
    report = {
        "jobUid": JOB,
        "term": 1,
        "attempt": 1,
        "bootId": api.service.state.boot_id,
        "reason": "TrainerError",
        "message": "oops",
    }
    return await api.call("PUT", f"/v1/rounds/{round_number}/failures/{client}", json=report | changes)


async def test_a_long_poll_can_return_after_each_report(api):
    await api.initialise()
    await api.open(1)
    waiting = asyncio.create_task(api.get("/v1/rounds/1?wait=20&settled=0"))
    assert (await api.get("/v1/rounds/1?wait=20&settled=1"))["reported"] == []
    await api.upload(1, 0)
    assert (await waiting)["reported"] == [0]
    again = asyncio.create_task(api.get("/v1/rounds/1?wait=20&settled=1"))
    await fail(api, 1, 1)
    assert [item["client"] for item in (await again)["failed"]] == [1]


async def test_a_new_attempt_discards_folded_updates(api):
    await api.initialise()
    await api.open(1, clients=2)
    await api.upload(1, 0, encode(delta(100.0)))
    await api.open(1, clients=2, attempt=2)
    await api.upload(1, 0, encode(delta(1.0)), attempt=2)
    await api.upload(1, 1, encode(delta(3.0)), attempt=2)
    await api.wait(1)
    arrays, _ = decode(await api.get("/v1/models/latest"))
    assert np.array_equal(arrays["bias"], np.full(3, 2.0))


async def test_a_value_that_is_too_large_for_64_bits_is_summed_exactly(api):
    await api.initialise()
    update = delta() | {"bias": np.array([5e8, 0.25, -0.5], np.float32)}
    await api.commit(1, [update, update], examples=[1200, 1200])
    assert decode(await api.get("/v1/models/latest"))[0]["bias"].tolist() == [5e8, 0.25, -0.5]


async def test_an_evaluation_closes_the_record_and_keeps_the_best_model_as_a_base(tmp_path):
    models = []
    async with running(tmp_path) as api:
        await api.initialise()
        for number in range(1, 5):
            view = await api.commit(number, [delta()], expectsEvaluation=True)
            models.append({"round": number, "digest": view["record"]["digest"]})
            assert view["state"] == "Committed"
            path = f"/v1/rounds/{number}/evaluation"
            body = evaluation(view["record"], best=number <= 2)
            for _ in range(2):
                status, view, _ = await api.call("PUT", path, json=body)
                assert (status, view["state"], view["record"]["metrics"]) == (200, "Evaluated", {"accuracy": 0.5})
            assert await refused(api.call("PUT", path, json=body | {"metrics": {}})) == "round-conflict"
        assert (await api.call("GET", "/v1/models/best"))[2]["Fedjob-Round"] == "2"
        assert [(await api.call("GET", f"/v1/models/{number}"))[0] for number in range(5)] == [404, 404, 200, 200, 200]
    async with running(tmp_path, boot_id="another") as api:
        for base in (models[0], models[2], models[3] | {"digest": models[1]["digest"]}):
            assert await refused(api.open(5, base=base)) == "wrong-base"
        assert (await api.commit(5, [delta()], base=models[1]))["record"]["base"] == models[1]


async def test_a_restart_resumes_from_the_last_commit(tmp_path):
    async with running(tmp_path) as api:
        await api.initialise()
        await api.open(1, clients=2, term=3)
        await api.upload(1, 0, term=3)
    async with running(tmp_path, boot_id="second", job_uid=JOB) as api:
        state = await api.get("/v1/state")
        assert (state["term"], state["bootId"], state["committed"]["round"]) == (3, "second", 0)
        assert await refused(api.open(1, clients=2)) == "stale-term"
        old = {"Fedjob-Boot-Id": "boot"}
        assert await refused(api.upload(1, 0, term=3, **old)) == "wrong-boot"
        await api.open(1, clients=2, term=3, attempt=2)
        for client in range(2):
            await api.upload(1, client, term=3, attempt=2)
        assert (await api.wait(1))["record"]["examples"] == 20


async def test_a_full_disk_refuses_a_claim_and_an_evaluation_until_there_is_room(api, monkeypatch):
    with monkeypatch.context() as patched:
        patched.setattr(Disk, "write_new", full)
        assert await refused(api.open(0, clients=1)) == "storage-full"
        assert api.service.state.term == 0
    await api.initialise()
    await api.open(1, clients=1, expectsEvaluation=True)
    await api.upload(1, 0)
    call = {"path": "/v1/rounds/1/evaluation", "json": evaluation((await api.wait(1))["record"])}
    with monkeypatch.context() as patched:
        patched.setattr(Disk, "write_new", full)
        patched.setattr(Disk, "sync", full)
        assert await refused(api.call("PUT", **call)) == "storage-full"
        assert await refused(api.open(2, clients=1)) == "storage-full"
    assert (await api.call("PUT", **call))[0] == 200


@pytest.mark.costly
async def test_a_round_opens_with_the_maximum_number_of_participants(tmp_path):
    longest = [{"client": 1_000_000 - index, "name": f"{index:x>253}"} for index in range(MAX_PARTICIPANTS)]
    counts = {"clientsPerRound": MAX_PARTICIPANTS, "minReports": MAX_PARTICIPANTS}
    assert MAX_PARTICIPANTS == MAX_CLIENTS
    async with running(tmp_path) as api:
        await api.initialise()
        base = await api.base()
        first = spec(base, participants=longest, **counts)
        status, view, _ = await api.call("PUT", "/v1/rounds/1", data=json.dumps(first).encode())
        assert (status, view.get("state")) == (200, "Open")
        one_more = [*longest, {"client": 0, "name": "one more"}]
        second = spec(base, attempt=2, participants=one_more, **counts)
        assert await refused(api.call("PUT", "/v1/rounds/1", data=json.dumps(second).encode())) == "bad-request"
