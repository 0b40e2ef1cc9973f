"""The internals of libraries that we depend on. If a test fails after an upgrade, adapt the module it names."""

import inspect
import pickle
import pkgutil
import re

import pytest

from tests.support.repository import PACKAGES
from tests.unit.repo.test_requirements import project

SERVERS = "fedjob_protocol._http.server and fedjob_aggregator._http.server"
HTTPTOOLS = "uvicorn.protocols.http.httptools_impl"
USES = [
    (SERVERS, f"{HTTPTOOLS}:HttpToolsProtocol", "connections cycle expect_100_continue flow headers loop parser scope"),
    (SERVERS, f"{HTTPTOOLS}:HttpToolsProtocol", "on_message_begin on_headers_complete on_body on_message_complete"),
    (SERVERS, f"{HTTPTOOLS}:HttpToolsProtocol", "on_response_complete send_400_response shutdown transport"),
    (SERVERS, f"{HTTPTOOLS}:RequestResponseCycle", "body disconnected keep_alive message_event more_body"),
    (SERVERS, f"{HTTPTOOLS}:RequestResponseCycle", "response_complete waiting_for_100_continue"),
    (SERVERS, "uvicorn:Server", "capture_signals lifespan server_state servers shutdown startup"),
    ("fedjob_client._tasks.transfer.session", "aiohttp:ClientRequest", "update_expect_continue _continue loop"),
    ("fedjob_client._tasks.transfer.session", "aiohttp:Payload", "_autoclose _size _value"),
    ("fedjob_client._cuda.kernels", "numba.cuda.simulator.kernelapi:FakeCUDAShared", "array _allocations"),
    ("fedjob_protocol._kubernetes.session", "aiohttp:ClientRequest", "_ssl update_proxy"),
    ("fedjob._results.tracking", "tensorboardX:record_writer", "register_writer_factory"),
]


@pytest.mark.costly
@pytest.mark.parametrize(("user", "name", "members"), USES)
def test_a_private_class_has_the_members_that_we_use(user, name, members):
    found = pkgutil.resolve_name(name)
    present = {*dir(found), *re.findall(r"self\.(\w+)", inspect.getsource(found))}
    assert not set(members.split()) - present, f"{name} has changed: adapt {user}"


def test_pickle_has_an_unpickler_in_python():
    assert inspect.isfunction(pickle._Unpickler.load), "adapt fedjob_client._datasets.cifar10"


@pytest.mark.parametrize("library", sorted({re.split(r"[.:]", name)[0].lower() for _, name, _ in USES}))
def test_a_library_whose_private_classes_we_use_has_an_upper_bound(library):
    tables = [file.get("project", {}) | file["tool"].get("fedjob", {}) for file in map(project, PACKAGES)]
    lists = [
        part for table in tables for part in (table["dependencies"], *table.get("optional-dependencies", {}).values())
    ]
    assert any(re.fullmatch(f"{library}>=.*,<.*", item) for items in lists for item in items)
