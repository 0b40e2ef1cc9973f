"""Saving the logs of pods before they are deleted."""

import asyncio
import base64
import random
from dataclasses import replace
from datetime import timedelta
from itertools import count

import pytest

from fedjob_operator._adapters.kube import log_saver
from fedjob_operator._adapters.kube.log_saver import LogSaver
from fedjob_operator._adapters.kube.pod_logs import LogRefusedError
from fedjob_operator._api.saved_logs import PROGRAM_BYTES, unpacked
from fedjob_operator._core.state.observed import PodLog
from tests.support.builders import EPOCH, a_job, pod
from tests.unit.operator.adapters.kube.fake_api import absent, conflict, refused

JOB = a_job().committed(0).build()


class Secrets:
    """Like the API server, it replaces a Secret without a version."""

    def __init__(self):
        self.stored, self.writes, self.error = {}, 0, None

    async def create(self, _kind, _namespace, document):
        await self._write(document, conflict() if document["metadata"]["name"] in self.stored else None)

    async def replace(self, _kind, _namespace, document):
        await self._write(document, None if document["metadata"]["name"] in self.stored else absent())

    async def _write(self, document, error):
        await asyncio.sleep(0.001)
        if error := self.error or error:
            raise error
        self.stored[document["metadata"]["name"]] = document["data"]
        self.writes += 1

    def logs(self):
        return [log for data in self.stored.values() for value in data.values() for log in unpacked(value)]


def client(index, life=0):
    return replace(pod(index=index), incarnation=f"{index}-{life}/0")


def saver(api, text=lambda pod: f"{pod.incarnation}\n"):
    async def read(pod):
        found = text(pod)
        return PodLog(text=found if isinstance(found, str) else await found)

    seconds = count()
    return LogSaver(api, read, lambda: EPOCH + timedelta(seconds=next(seconds)))


def save(saving, *pods):
    async def all_at_once():
        await asyncio.gather(*(saving.save(JOB, each) for each in pods))

    asyncio.run(all_at_once())


def test_a_thousand_pods_need_few_secrets_and_few_writes():
    save(saver(api := Secrets()), *map(client, range(1000)))
    assert sorted(log.index for log in api.logs()) == list(range(1000))
    assert (len(api.stored), api.writes) == (20, 40)


def test_logs_that_cannot_be_compressed_fit_into_a_secret():
    noise = "".join(map(chr, random.Random(0).choices(range(0x20, 0x800), k=20_000)))
    save(saver(api := Secrets(), lambda _: noise), *map(client, range(50)))
    (data,) = api.stored.values()
    assert sum(len(base64.b64decode(value)) for value in data.values()) < 1 << 20
    assert all(noise.endswith(log.text) and len(log.text) > 4000 for log in api.logs())


def test_the_oldest_lines_of_a_client_make_room_and_a_second_try_adds_none():
    saving = saver(api := Secrets(), lambda pod: f"{pod.incarnation:<99}\n" * 60)
    for life in (0, 1, 2, 3, 3):
        save(saving, client(0, life))
    assert [(log.uid, len(log.text) // 100) for log in api.logs()] == [("0-1", 36), ("0-2", 60), ("0-3", 60)]
    assert all(len(line) == 99 for log in api.logs() for line in log.text.splitlines())
    assert sum(len(log.text) for log in api.logs()) < PROGRAM_BYTES


def test_the_next_operator_leaves_the_saved_logs_alone_and_a_deleted_secret_returns():
    api = Secrets()
    save(saver(api), client(0))
    save(second := saver(api), client(0, 1))
    api.stored.popitem()
    save(second, client(1))
    assert [log.uid for log in api.logs()] == ["0-0", "0-1", "1-0"]


@pytest.mark.parametrize(
    ("status", "problems"), [(400, []), (404, []), (403, ["rbac.podLogs"]), (500, ["status 500: no"] * 2)]
)
def test_the_reason_is_saved_in_place_of_a_log(status, problems):
    def refuse(_):
        raise LogRefusedError(status, "no")

    save(saver(api := Secrets(), refuse), client(0), client(1))
    assert all(problem in log.problem for problem, log in zip(problems, api.logs(), strict=True))


def test_silent_nodes_do_not_keep_their_pods(monkeypatch):
    monkeypatch.setattr(log_saver, "QUEUE_SECONDS", 0.01)
    save(saver(api := Secrets(), lambda _: asyncio.Event().wait()), *map(client, range(40)))
    assert [log.problem for log in api.logs()] == ["the pod's node did not answer in time"] * 40


def test_a_full_quota_is_logged_once_and_the_next_write_catches_up(caplog):
    saving = saver(api := Secrets())
    api.error = refused("exceeded quota")
    for index in (0, 1):
        save(saving, client(index))
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == [
        "cannot save the logs of deleted pods: exceeded quota"
    ]
    api.error = None
    save(saving, client(2))
    assert [log.index for log in api.logs()] == [0, 1, 2]
