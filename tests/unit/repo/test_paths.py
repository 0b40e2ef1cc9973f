"""Limit the number of aggregator source files that an update passes through."""

import sys
import threading
from pathlib import Path

import fedjob_aggregator
from fedjob_protocol.tensors import encode
from tests.unit.aggregator.harness import delta, running

PACKAGE = f"{Path(fedjob_aggregator.__file__).parent}/"
MAX_FILES = 14


async def test_an_update_passes_few_files_from_the_request_to_the_committed_checkpoint(tmp_path):
    files, is_traced = {}, False

    def see(frame, event, _):
        path = frame.f_code.co_filename
        if is_traced and event == "call" and path.startswith(PACKAGE):
            files.setdefault(path.removeprefix(PACKAGE))  # in the order of the first call

    threading.setprofile(see)  # the threads of the aggregator start later than this
    try:
        async with running(tmp_path) as api:
            await api.initialise()
            await api.open(1, clients=1)
            body = encode(delta())
            headers = api.headers(body)
            is_traced = True
            sys.setprofile(see)
            status, answer, _ = await api.call("PUT", "/v1/rounds/1/updates/0", data=body, headers=headers)
            await api.service._commit
            sys.setprofile(None)
            is_traced = False
            assert (status, api.service.state.committed) == (200, 1), answer
    finally:
        sys.setprofile(None)
        threading.setprofile(None)
    print(*files, sep="\n")
    assert {"http/server.py", "storage/checkpoints.py"} <= files.keys()
    assert len(files) <= MAX_FILES, list(files)
