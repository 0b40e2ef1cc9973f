"""Watches and logs, from a stand-in for the API server that answers by a script."""

import json
from contextlib import closing
from http import HTTPStatus

import pytest

import fedjob
from fedjob_operator.api.types import dump
from fedjob_protocol.threaded_server import Handler, ThreadedServer
from tests.support.builders import a_job, decided, seen
from tests.support.cluster.access import Access

LAST = a_job().committed(2).build()
RUNNING = dump(a_job().committed(0).build())
COMPLETE = dump(LAST.model_copy(update={"status": decided(LAST, seen().aggregator(committed=2)).status}))
COMPLETE["metadata"]["resourceVersion"] = "999"


@pytest.fixture
def scripted(tmp_path, monkeypatch):
    """Return a job and the answers by the end of their path. The last one of each repeats; a number is a status."""
    answers = {"job": [RUNNING]}

    class Scripted(Handler):
        def do_GET(self):  # noqa: N802 - called by the base class
            left = answers.get(self.path.partition("?")[0].rpartition("/")[2], [404])
            found = left.pop(0) if len(left) > 1 else left[0]
            self.send(HTTPStatus(found if isinstance(found, int) else 200), f"{json.dumps(found)}\n".encode(), {})

    for module in ("logs", "job"):
        monkeypatch.setattr(f"fedjob._cluster.{module}.LOOK_SECONDS", 0.01)
    with closing(ThreadedServer(("127.0.0.1", 0), Scripted)) as server:
        server.start()
        access = Access(url=f"http://127.0.0.1:{server.server_port}", token="t", ca=None)
        yield fedjob.open("job", kubeconfig=access.kubeconfig(tmp_path / "config")), answers


def pod(name, state):
    return {
        "metadata": {"uid": name, "name": name, "labels": {"fedjob.dev/role": "client"}},
        "spec": {"containers": [{"name": "client"}]},
        "status": {"containerStatuses": [{"name": "client", "state": {state: {}}}]},
    }


def test_followed_logs_continue_with_the_replacement_pod(scripted):
    run, answers = scripted
    looks = [[], [pod("a", "waiting")], [pod("a", "running")], [pod("a", "terminated"), pod("b", "running")]]
    answers.update(job=[RUNNING] * 3 + [COMPLETE], pods=[{"items": pods} for pods in looks], log=["text"])
    assert sorted(map(str, run.iter_logs())) == ['[pod/a/client] "text"', '[pod/b/client] "text"']


def test_a_wait_survives_the_end_of_a_watch_and_an_outage(scripted):
    run, answers = scripted
    events = [{"type": "ERROR"}, 503, {"type": "MODIFIED", "object": COMPLETE}]
    answers["federatedjobs"] = events
    assert run.wait() is run
    assert len(events) == 1


def test_a_wait_ends_when_the_job_is_deleted(scripted):
    run, answers = scripted
    answers["federatedjobs"] = [{"type": "DELETED", "object": RUNNING}]
    with pytest.raises(fedjob.ClusterError, match="was deleted"):
        run.wait()
