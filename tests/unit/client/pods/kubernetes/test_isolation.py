"""The probe, the listener and the member's check, on addresses of loopback."""

import secrets
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress

import pytest

from fedjob_client._pods.kubernetes import listener, probe
from fedjob_client._pods.kubernetes.isolation import Isolation, policy_problem, release_if_isolated
from fedjob_client._pods.link import HOST_VARIABLE, LinkError, LinkKeys, dial
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs further addresses of loopback")

KEYS = LinkKeys.new()
DENIAL = {"metadata": {"name": "training"}, "spec": {"podSelector": {}, "policyTypes": ["Egress"]}}


@pytest.fixture
def host():
    return ".".join(["127", *(str(1 + secrets.randbelow(254)) for _ in range(3))])


@pytest.fixture
def released(host):
    """The future of a running probe."""

    def has_ended():
        with suppress(LinkError), closing(dial(host, probe.PROBE_PORT, KEYS)) as link:
            link.send(probe.ProbeOrder())
        return future.done()

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(probe.is_released, KEYS.pod_variables() | {HOST_VARIABLE: host})
        yield future
        wait_until(has_ended, "the probe's end")


@contextmanager
def listening(host):
    with socket.create_server((host, listener.LISTENER_PORT)) as server, ThreadPoolExecutor(1) as pool:
        pool.submit(listener.serve, server)
        try:
            yield
        finally:
            server.shutdown(socket.SHUT_RDWR)


def check_until(host, wanted):
    wait_until(lambda: release_if_isolated(host, KEYS, host) is wanted, wanted.name)


def test_a_pod_is_held_until_the_policy_applies(host, released, monkeypatch):
    with listening(host):
        check_until(host, Isolation.ABSENT)
        assert not released.done()
        monkeypatch.setattr(probe, "_is_blocked", lambda *_: True)  # nothing can block loopback
        check_until(host, Isolation.PROVEN)
    assert released.result(timeout=30)


def test_one_connection_among_failures_holds_the_pod(host, released, monkeypatch):
    answers = [True, True, False]
    monkeypatch.setattr(probe, "_is_blocked", lambda *_: answers.pop(0))
    with listening(host):
        check_until(host, Isolation.ABSENT)
    assert (answers, released.done()) == ([], False)


def test_a_listener_that_is_down_proves_nothing(host, released):
    with listening(host):
        check_until(host, Isolation.ABSENT)
    assert {release_if_isolated(host, KEYS, host) for _ in range(20)} == {Isolation.UNKNOWN}
    assert not released.done()


def test_a_listener_that_restarts_during_the_check_proves_nothing(host, released, monkeypatch):
    is_blocked = probe._is_blocked
    refused = []
    with ExitStack() as running:

        def try_while_down(address, seconds):
            running.close()
            refused.append(is_blocked(address, seconds))
            running.enter_context(listening(host))
            return refused[-1]

        monkeypatch.setattr(probe, "_is_blocked", try_while_down)
        running.enter_context(listening(host))
        wait_until(lambda: release_if_isolated(host, KEYS, host) is Isolation.UNKNOWN and refused, "a whole check")
    assert (refused, released.done()) == ([True] * 3, False)


def test_a_probe_that_nobody_releases_fails(host, monkeypatch):
    monkeypatch.setattr(probe, "PROBE_SECONDS", 0.05)
    assert not probe.is_released(KEYS.pod_variables() | {HOST_VARIABLE: host})


@pytest.mark.parametrize(
    ("selector", "is_open"),
    [
        ({}, True),
        ({"matchLabels": {"role": "training"}}, True),
        ({"matchLabels": {"role": "agent"}}, False),
        ({"matchExpressions": [{"key": "role", "operator": "In", "values": ["training"]}]}, True),
        ({"matchExpressions": [{"key": "role", "operator": "NotIn", "values": ["training"]}]}, False),
        ({"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["a"]}]}, True),
        ({"matchExpressions": [{"key": "team", "operator": "Exists"}]}, False),
        ({"matchExpressions": [{"key": "team", "operator": "DoesNotExist"}]}, True),
    ],
)
def test_a_second_policy_with_egress_is_named(selector, is_open):
    spec = {"podSelector": selector, "policyTypes": ["Egress"], "egress": [{"ports": [{"port": 53}]}]}
    problem = policy_problem([DENIAL, {"metadata": {"name": "dns"}, "spec": spec}], {"role": "training"})
    assert "dns allows egress" in problem if is_open else problem is None


def test_a_pod_needs_a_policy():
    assert "no NetworkPolicy" in policy_problem([], {})
