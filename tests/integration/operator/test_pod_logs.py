"""The operator reads the end of a log over a real socket."""

import asyncio
from contextlib import closing
from http import HTTPStatus

import pytest

from fedjob_operator._adapters.kube.client import log_in
from fedjob_operator._adapters.kube.documents import JobKey
from fedjob_operator._adapters.kube.pod_logs import read_log
from fedjob_operator._api.status_pods import MAX_LOG
from fedjob_operator._ports import CallError
from fedjob_protocol._http.threaded_server import Handler, ThreadedServer
from tests.support.builders import pod
from tests.support.cluster.access import Access


class Logs(Handler):
    def do_GET(self):  # noqa: N802 - called by the base class
        if self.path.startswith("/api/v1/namespaces/lab/pods/j-client-0-0/log?container=client&"):
            self.send(HTTPStatus.OK, b"early\n" * 100_000 + b"\xff\x1b[2Jlast\n", {})
        else:
            self.send(HTTPStatus.FORBIDDEN, b"no pods/log", {})


def test_the_end_of_a_long_log_is_kept_as_plain_text_and_a_refusal_is_named(tmp_path):
    async def read(index):
        access = Access(url=f"http://127.0.0.1:{server.server_port}", token="t", ca=None)
        login = await log_in(str(access.kubeconfig(tmp_path / "config")), None)
        return await read_log(login, JobKey(namespace="lab", name="j", uid="u"), pod(index=index))

    with closing(ThreadedServer(("127.0.0.1", 0), Logs)) as server:
        server.start()
        text = asyncio.run(read(0)).text
        assert len(text) == MAX_LOG
        assert text.endswith("early\n\ufffd [2Jlast\n")
        with pytest.raises(CallError, match="403: no pods/log"):
            asyncio.run(read(1))
