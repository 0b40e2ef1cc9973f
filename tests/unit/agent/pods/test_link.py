"""Only a pod's member can connect to it, and neither end reads more than it has allowed."""

import secrets
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

from fedjob_agent._pods.conversation import Conversation
from fedjob_client._pods import link as links
from fedjob_client._pods.link import LinkKeys
from fedjob_client._pods.messages import Cancel, Hello, StateFile, parse_reply
from fedjob_client._pods.state import StoredState, WorkingState, write_file
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.routes import PROTOCOL_VERSION
from fedjob_protocol._runtime.link import FrameError, LinkError


def dialled(host, keys):
    while True:
        try:
            return links.dial(host, links.TRAINER_PORT, keys)
        except LinkError as error:
            if not isinstance(error.__cause__, ConnectionRefusedError):
                raise


@pytest.fixture
def pod():
    """Yield the address and the keys of a pod that listens, and its future end of the link."""
    host, keys = f"127.{secrets.randbelow(250) + 1}.{secrets.randbelow(250)}.8", LinkKeys.new()
    with ThreadPoolExecutor(1) as pool:
        variables = keys.pod_variables() | {links.HOST_VARIABLE: host}
        yield host, keys, (end := pool.submit(links.accept, variables, links.TRAINER_PORT, 60))
        end.result().close()


@pytest.fixture
def ends(pod):
    host, keys, end = pod
    with closing(dialled(host, keys)) as member:
        yield member, end.result()


def test_a_caller_with_other_keys_gets_nothing_and_does_not_lock_the_member_out(pod):
    host, keys, end = pod
    with pytest.raises(LinkError, match="certificate verify failed"):
        dialled(host, LinkKeys(keys.member, LinkKeys.new().pod))
    for stranger in (LinkKeys.new().member, keys.pod):
        with pytest.raises(LinkError), closing(dialled(host, LinkKeys(stranger, keys.pod))) as link:
            link.receive()
    with closing(dialled(host, keys)) as member:
        member.send(Cancel())
        assert end.result().receive() == b'{"kind":"cancel"}'


def test_a_payload_beyond_its_limit_is_not_read(ends):
    member, pod = ends
    pod.stream(Cancel(), [], 1 << 50)
    member.receive()
    with pytest.raises(FrameError, match="the limit is 100"):
        member.payload(100)


@pytest.mark.parametrize("offset", [-1, 1])
def test_an_image_with_another_protocol_is_refused(ends, tmp_path, offset):
    member, pod = ends
    pod.send(Hello(version=PROTOCOL_VERSION + offset, release="9"))
    with pytest.raises(RefusedError, match=r"image: fedjob 9 \(protocol [24]\) cannot work with fedjob"):
        Conversation(member, StoredState(tmp_path), lambda: None).greet(lambda: None)


def contents(folder):
    return {str(file.relative_to(folder)): file.read_text() for file in folder.rglob("*") if file.is_file()}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def arrivals(sender, receiver):
    sender.send(Cancel())
    with suppress(ValueError):
        while True:
            yield parse_reply(receiver.receive()).name


def test_a_state_passes_from_a_process_through_pods_and_no_pickle_keeps_its_name(ends, tmp_path):
    member, pod = ends
    site, first, second = (tmp_path / name for name in ("site", "first", "second"))
    write(site, {"trainer-1-0.state": "a", "trainer-2-0.state": "b", "memory/1.safetensors": "c"})
    stored = StoredState(site)
    stored.send(member)
    for name in arrivals(member, pod):
        write_file(pod, first, name)
    working = WorkingState(first)
    (first / "trainer-1-0.state").unlink()
    (first / "memory/1.safetensors").unlink()
    write(first, {"trainer-2-0.state": "again", "2.safetensors": "d", "own.pod": "e", "own": "f"})
    (first / "link").symlink_to(site / "trainer-1-0.state")
    removed = working.send_changes(pod)
    for name in arrivals(pod, member):
        stored.receive(member, name)
    stored.remove(removed)
    assert contents(site) == {
        "trainer-2-0.state.pod": "again",
        "2.safetensors": "d",
        "own.pod.pod": "e",
        "own.pod": "f",
    }
    StoredState(site).send(member)
    for name in arrivals(member, pod):
        write_file(pod, second, name)
    (first / "link").unlink()
    assert contents(second) == contents(first)


def test_each_pod_gets_only_its_own_tensors_and_cannot_write_those_of_another(ends, tmp_path):
    member, pod = ends
    site, first, second = (tmp_path / name for name in ("site", "first", "second"))
    write(site, {"trainer.state": "a", "tensors/x.safetensors": "b", "tensors/node-1/x.safetensors": "c"})
    states = [StoredState(site).of_node(node) for node in (0, 1)]
    for stored, folder in zip(states, (first, second), strict=True):
        stored.send(member)
        for name in arrivals(member, pod):
            write_file(pod, folder, name)
    assert contents(first) == {"trainer.state": "a", "tensors/x.safetensors": "b"}
    assert contents(second) == {"x.safetensors": "c"}

    working = WorkingState(first)
    write(first, {"trainer.state": "new", "tensors/y.pt": "d"})
    working.send_changes(pod)
    order = []
    for name in arrivals(pod, member):
        order.append(name)
        states[0].receive(member, name)
    assert order == ["tensors/y.pt", "trainer.state"]
    states[1].remove(["x.safetensors", "../x.safetensors"])
    assert contents(site / "tensors") == {"x.safetensors": "b", "y.pt.pod": "d"}
    with pytest.raises(FrameError, match="belongs to another pod"):
        states[0].receive(member, "tensors/node-1/x.safetensors")


def test_a_state_that_would_fill_the_disk_is_not_stored(ends, tmp_path):
    member, pod = ends
    pod.stream(StateFile(name="large"), [], 1 << 50)
    member.receive()
    with pytest.raises(DataError, match="no room"):
        StoredState(tmp_path).receive(member, "large")
    assert contents(tmp_path) == {}
