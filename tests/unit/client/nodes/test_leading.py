"""The first node gathers the further ones. These tests end before a torchrun has imported PyTorch."""

import logging
import secrets
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

from fedjob_client._nodes import leading, messages
from fedjob_client._nodes.following import follow
from fedjob_client._nodes.leading import Plan, gpu_shares, start_ranks
from fedjob_client._nodes.links import NodeKey
from fedjob_client._nodes.messages import NodeHello
from fedjob_client._remote.children import Children
from fedjob_client._remote.identity import new_identity
from fedjob_client.errors import ClientError, NodeLostError, SettingsError
from fedjob_protocol._codes.routes import NODE_PORT
from fedjob_protocol._runtime.link import LinkError
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has many addresses on loopback")
KEY = new_identity("node").pem


def a_plan(nodes=2, variables=None, **fields):
    return Plan(nodes=nodes, processes=1, variables=variables or {}, descriptors=(), start_of=pytest.fail, **fields)


@pytest.fixture
def host(monkeypatch):
    host = f"127.{secrets.randbelow(250) + 1}.{secrets.randbelow(250)}.9"
    for name, value in {"FEDJOB_FIRST_NODE": host, "FEDJOB_NODE_KEY": KEY, "FEDJOB_NODE_RANK": "0"}.items():
        monkeypatch.setenv(name, value)
    return host


@pytest.fixture
def starting(host):
    """Return a function that begins a start in the background, and the children of that start."""
    children = Children("the script's process")
    with ThreadPoolExecutor(1) as pool:
        yield lambda plan: pool.submit(start_ranks, children, plan), children
        children.kill()


def dialed(host, node):
    def attempt():
        with suppress(LinkError):
            return NodeKey(KEY).dial(host, NODE_PORT, NodeHello(node=node))

    return closing(wait_until(attempt, "the first node"))


@pytest.mark.usefixtures("host")
def test_a_node_that_does_not_come_is_named_and_the_script_is_not_blamed(monkeypatch, caplog):
    monkeypatch.setattr(leading, "FIRST_NOTE_SECONDS", 0)
    caplog.set_level(logging.INFO)
    with pytest.raises(NodeLostError, match=r"^node 1 \(and 1 more\) of this client has not connected within"):
        start_ranks(Children("the script's process"), a_plan(3, limit_seconds=1))
    assert "has not connected after" in caplog.text


def test_only_nodes_of_the_client_get_an_order(host, starting):
    begin, _ = starting
    start = begin(a_plan())
    with dialed(host, 2) as surplus, pytest.raises(LinkError):
        messages.receive(surplus)
    with pytest.raises(LinkError, match="certificate"):
        NodeKey(new_identity("node").pem).dial(host, NODE_PORT, NodeHello(node=1))
    with dialed(host, 1) as link:
        order = messages.receive(link)
    assert (order.address, order.port, order.nodes) == (host, NODE_PORT, 2)
    assert "before the script began" in str(start.exception())


def test_a_node_that_comes_again_replaces_itself_and_a_kill_ends_the_wait(host, starting):
    begin, children = starting
    start = begin(a_plan(3))
    with dialed(host, 1) as old, dialed(host, 1) as new:
        with pytest.raises(LinkError):
            messages.receive(old)
        assert not new.wait(0)
        children.kill()
        assert "ended by its client" in str(start.exception())
        assert new.wait(10)


def test_a_script_without_pytorch_is_told_so(tmp_path):
    (tmp_path / "torch.py").write_text("raise ModuleNotFoundError('torch')")
    with pytest.raises(ClientError, match=r"torchrun on node . has ended before .*ModuleNotFoundError: torch"):
        start_ranks(Children("the script's process"), a_plan(variables={"PYTHONPATH": str(tmp_path)}))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"FEDJOB_NODE_RANK": "one"}, "FEDJOB_NODE_RANK is 'one'"),
        ({"FEDJOB_FIRST_NODE": ""}, "needs .*FEDJOB_FIRST_NODE"),
        ({"FEDJOB_NODE_KEY": ""}, "has no certificate"),
        ({"FEDJOB_NODE_KEY": new_identity("node").certificate}, "cannot be used"),
    ],
)
def test_a_further_node_refuses_wrong_variables(changes, message):
    with pytest.raises(SettingsError, match=message):
        follow({"FEDJOB_NODE_RANK": "1", "FEDJOB_FIRST_NODE": "127.0.0.1", "FEDJOB_NODE_KEY": KEY} | changes)


@pytest.mark.parametrize(
    ("gpus", "expected"),
    [("", [None, None]), ("012", [None, None]), ("0123", ["0,1", "2,3"]), ("01234", ["0,1", "2,3"])],
)
def test_local_nodes_divide_the_gpus_if_each_rank_can_have_one(gpus, expected):
    assert [share.get("CUDA_VISIBLE_DEVICES") for share in gpu_shares(list(gpus), 2, 2)] == expected
