"""A host answers with the counts that it has in time, and goes on with the next request."""

import os
import threading
from types import SimpleNamespace
from unittest import mock

from fedjob_client._program import hosted
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.turns import Turns
from fedjob_client.settings import Settings
from tests.support.hosted import a_host_config


async def test_a_slow_client_is_counted_once_and_comes_with_a_later_request(tmp_path, monkeypatch):
    may_finish, counted = threading.Event(), []

    def data_info(job):
        counted.append(job.config.index)
        if job.config.index == 1:
            may_finish.wait(60)
        return {"examples": 10 + job.config.index}

    with mock.patch.dict(os.environ), mock.patch("logging.Logger.setLevel"):
        host = hosted.LoadedHost(a_host_config(), Settings(state_dir=tmp_path))
        monkeypatch.setattr(hosted, "data_info", data_info)
        steps = SimpleNamespace(turns=Turns(host.clients, None, Worker()), round=None)
        request = SimpleNamespace(clients=(0, 1, 2), is_ahead=False)
        first = await host.count(steps, request, seconds=0)
        may_finish.set()
        second = await host.count(steps, request, seconds=60)
    assert first.keys() <= {0}
    assert {client: count.examples for client, count in second.items()} == {0: 10, 1: 11, 2: 12}
    assert counted == [0, 1, 2]
