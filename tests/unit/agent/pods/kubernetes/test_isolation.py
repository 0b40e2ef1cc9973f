"""The probe, the listener and the member's check, on addresses of loopback. The pod's devices are made up."""

import errno
import secrets
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from socketserver import BaseRequestHandler, UDPServer
from unittest.mock import Mock

import psutil
import pytest

from fedjob_agent._pods.kubernetes import isolation, network, probe
from fedjob_agent._pods.kubernetes.documents import SLOT_LABEL
from fedjob_agent._pods.kubernetes.isolation import SeparatedError, UnprovenError, Way, openings_of, release
from fedjob_agent._pods.kubernetes.network import Interface, Resolver, Target
from fedjob_agent._pods.kubernetes.policies import policy_problem
from fedjob_client._pods.kubernetes import listener
from fedjob_client._pods.link import HOST_VARIABLE, LinkKeys, dial
from fedjob_protocol._runtime.link import LinkError
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs further addresses of loopback")

KEYS = LinkKeys.new()
DENIAL = {"metadata": {"name": "training"}, "spec": {"podSelector": {}, "policyTypes": ["Egress"]}}
IDLE = [Interface(name=name, is_up=False) for name in ("tunl0", "sit0", "gre0", "ip6tnl0")]
SEARCH = "search north.svc.example.test svc.example.test example.test"
DNS_PORT = 8453


def loopback():
    return ".".join(["127", *(str(1 + secrets.randbelow(254)) for _ in range(3))])


@pytest.fixture
def host():
    return loopback()


@pytest.fixture(autouse=True)
def settings(tmp_path, monkeypatch):
    """The file resolv.conf of agent and pod, which is absent at first."""
    monkeypatch.setattr(network, "RESOLVER_FILE", tmp_path / "resolv.conf")
    monkeypatch.setattr(network, "DNS_PORT", DNS_PORT)
    return network.RESOLVER_FILE


@pytest.fixture(autouse=True)
def services(monkeypatch):
    """The addresses of names, or the errors of looking them up."""
    known = {}
    look_up = socket.getaddrinfo

    def answer(name, *rest, **options):
        found = name if name.startswith("127.") else known.get(name, socket.EAI_NONAME)
        assert found is name or name.endswith(".svc.example.test.")
        if isinstance(found, int):
            raise socket.gaierror(found, "no address")
        return look_up(found, *rest, **options)

    monkeypatch.setattr(socket, "getaddrinfo", answer)
    return known


@pytest.fixture
def interfaces(host, monkeypatch):
    devices = [Interface(name="eth0", is_up=True, addresses=("fe80::1", host)), *IDLE]
    monkeypatch.setattr(probe, "own_interfaces", lambda: devices)
    return devices


@pytest.fixture
def released(host, interfaces):
    """The future of a running probe."""

    def has_ended():
        with suppress(LinkError), closing(dial(host, probe.PROBE_PORT, KEYS)) as link:
            link.send(probe.ProbeOrder())
        return future.done()

    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(probe.is_released, KEYS.pod_variables() | {HOST_VARIABLE: host})
        yield future
        wait_until(has_ended, "the probe's end")


@pytest.fixture
def allow(monkeypatch):
    """Enforce a policy that allows only some targets. Nothing can block loopback."""

    def enforce(is_allowed=lambda _: False):
        monkeypatch.setattr(probe, "is_blocked", lambda to, time: not is_allowed(to) or network.is_blocked(to, time))

    return enforce


@contextmanager
def listening(*hosts):
    with ExitStack() as stack:
        servers = [stack.enter_context(listener.listen_at(host)) for host in hosts]
        stack.enter_context(ThreadPoolExecutor(1)).submit(listener.serve, *servers)
        stack.callback(servers[0].shutdown, socket.SHUT_RDWR)
        yield


@contextmanager
def name_server(host):
    """Refuse each query over UDP, accept connections over TCP, and give the list of queries."""
    queries = []

    class Refusal(BaseRequestHandler):
        def handle(self):
            query, own = self.request
            queries.append(query)
            own.sendto(query[:2] + b"\x80\x05" + query[4:], self.client_address)

    with UDPServer((host, DNS_PORT), Refusal) as server, socket.create_server((host, DNS_PORT)):
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield queries
        finally:
            server.shutdown()


def check(host, *listeners, peers=()):
    """Return the openings, once the probe listens."""

    def checked():
        with suppress(LinkError):
            return [openings_of(host, KEYS, listeners or [host], "north", peers)]

    return wait_until(checked, "the probe")[0]


def ways(openings):
    return [opening.way for opening in openings]


def test_a_pod_is_held_until_the_policy_applies(host, released, allow):
    with listening(host):
        assert ways(check(host)) == [Way.PODS]
        assert not released.done()
        allow()
        assert check(host) == []
    assert not released.done()

    def is_released():
        with suppress(LinkError):
            release(host, KEYS)
        return released.done()

    wait_until(is_released, "the probe's end")
    assert released.result()


def test_a_pod_has_to_reach_its_peers_and_nothing_else(host, released, allow):
    peer = loopback()
    with listening(host), socket.create_server((peer, probe.PROBE_PORT)):
        assert ways(check(host, peers=[peer])) == [Way.PODS]
        allow()
        with pytest.raises(SeparatedError, match=peer):
            check(host, peers=[peer])
        allow(lambda target: target.host == peer)
        assert check(host, peers=[peer]) == []


def test_one_connection_among_failures_holds_the_pod(host, released, allow):
    answers = [False, False, True]
    allow(lambda _: answers.pop(0))
    with listening(host):
        assert ways(check(host)) == [Way.PODS]
    assert (answers, released.done()) == ([], False)


def test_a_listener_that_is_down_at_one_address_proves_nothing(host, released, allow):
    allow()
    with pytest.raises(UnprovenError, match="listener"):
        check(host)
    with listening(host), pytest.raises(UnprovenError, match="listener"):
        check(host, host, loopback())
    assert not released.done()


def test_a_listener_that_restarts_during_the_check_proves_nothing(host, released, monkeypatch):
    refused = []
    with ExitStack() as running:

        def try_while_down(target, seconds):
            running.close()
            refused.append(network.is_blocked(target, seconds))
            running.enter_context(listening(host))
            return refused[-1]

        monkeypatch.setattr(probe, "is_blocked", try_while_down)
        running.enter_context(listening(host))
        with pytest.raises(UnprovenError, match="listener"):
            check(host)
    assert (refused, released.done()) == ([True] * 3, False)


def test_one_listener_answers_at_all_of_its_addresses(host, released, allow):
    second = loopback()
    allow(lambda target: target.host == second)
    with listening(host, second):
        (opening,) = check(host, host, second)
    assert second in opening.detail


def test_a_policy_that_covers_only_ipv4_holds_the_pod(host, released, interfaces, monkeypatch):
    interfaces[0] = Interface(name="eth0", is_up=True, addresses=("fd00::7", host))
    monkeypatch.setattr(isolation, "listener_word", lambda _: b"word")
    monkeypatch.setattr(probe, "is_blocked", lambda target, _: target.host != "fd00::8")
    (opening,) = check(host, host, "fd00::8")
    assert (opening.way, "fd00::8" in opening.detail, released.done()) == (Way.PODS, True, False)
    monkeypatch.setattr(probe, "is_blocked", lambda *_: True)
    assert check(host, host, "fd00::8") == []


@pytest.mark.parametrize(
    ("addresses", "listeners", "expected"),
    [
        (("10.0.0.7", "fe80::1"), ["10.0.0.8"], []),
        (("10.0.0.7", "2001:db8::7"), ["10.0.0.8"], [Way.FAMILY]),
        (("10.0.0.7",), ["10.0.0.8", "fd00::8"], []),
        (("fd00:0::7", "fe80::1"), ["fd00::8"], []),
        (("fd00::7", "169.254.172.2"), ["fd00::8"], [Way.FAMILY]),
    ],
)
def test_each_family_of_the_pod_needs_an_address_of_the_listener(addresses, listeners, expected):
    devices = [Interface(name="eth0", is_up=True, addresses=addresses)]
    assert ways(isolation._untested(devices, addresses[0], listeners)) == expected


@pytest.mark.parametrize(
    "second",
    [
        Interface(name="v4if0", is_up=True, addresses=("169.254.172.2",)),
        Interface(name="net1", is_up=True),
        Interface(name="tunl0", is_up=False, addresses=("10.1.0.2",)),
    ],
)
def test_a_second_interface_holds_the_pod(host, released, interfaces, allow, second):
    allow()
    interfaces.append(second)
    with listening(host):
        (opening,) = check(host)
    assert (opening.way, second.name in opening.detail, released.done()) == (Way.INTERFACE, True, False)


def test_the_devices_are_read_from_the_kernel(monkeypatch):
    assert "lo" not in [interface.name for interface in network.own_interfaces()]
    flags = {"lo": "up,loopback,running", "eth0": "up,broadcast", "sit0": "noarp"}
    entries = {
        "eth0": [
            (socket.AF_INET, "10.0.0.7"),
            (socket.AF_INET6, "fe80::7%eth0"),
            (psutil.AF_LINK, "02:00:00:00:00:07"),
        ],
        "eth0:1": [(socket.AF_INET, "10.0.0.8")],
    }
    addresses = {name: [Mock(family=kind, address=text) for kind, text in each] for name, each in entries.items()}
    monkeypatch.setattr(psutil, "net_if_addrs", lambda: addresses)
    monkeypatch.setattr(psutil, "net_if_stats", lambda: {name: Mock(flags=text) for name, text in flags.items()})
    own = Interface(name="eth0", is_up=True, addresses=("10.0.0.7", "fe80::7", "10.0.0.8"))
    assert network.own_interfaces() == [own, Interface(name="sit0", is_up=False)]


@pytest.mark.parametrize(
    ("code", "is_blocked"), [(errno.EAFNOSUPPORT, True), (errno.EADDRNOTAVAIL, True), (errno.ENOMEM, False)]
)
def test_a_family_that_the_pod_lacks_is_blocked_but_another_error_proves_nothing(monkeypatch, code, is_blocked):
    def fail(family, _):
        assert family is socket.AF_INET6
        raise OSError(code, "no socket")

    monkeypatch.setattr(socket, "socket", fail)
    assert network.is_blocked(Target(host="::1", port=DNS_PORT), 1) is is_blocked


@pytest.mark.parametrize("protocol", ["UDP", "TCP"])
def test_a_name_server_holds_the_pod_even_if_it_refuses_the_question(host, released, settings, allow, protocol):
    settings.write_text(f"{SEARCH}\nnameserver {host}\noptions ndots:5\n")
    allow(lambda target: f"{protocol} port {DNS_PORT}" in str(target))
    with listening(host), name_server(host) as queries:
        (opening,) = check(host)
        assert (opening.way, protocol in opening.detail, released.done()) == (Way.RESOLVER, True, False)
        allow()
        assert check(host) == []
    header = b"\0\0\0\1" + bytes(6)
    assert {query[2:] for query in queries} == {header + b"\nkubernetes\7default\3svc\7example\4test\0\0\1\0\1"}


@pytest.mark.parametrize("known_to", ["the agent", "the pod", "the cluster"])
def test_a_name_server_is_found_although_other_settings_hide_it(host, released, services, allow, monkeypatch, known_to):
    hidden = loopback()

    def resolver_of(who):
        return lambda _: Resolver(host=hidden if who == known_to else host, domain="example.test")

    monkeypatch.setattr(isolation, "own_resolver", resolver_of("the agent"))
    monkeypatch.setattr(probe, "own_resolver", resolver_of("the pod"))
    if known_to == "the cluster":
        services["kube-dns.kube-system.svc.example.test."] = hidden
    allow(lambda target: target.host == hidden)
    with listening(host), name_server(host), name_server(hidden):
        assert ways(check(host)) == [Way.RESOLVER] * 2


def test_a_name_server_that_is_down_proves_nothing(host, released, settings, services, allow):
    settings.write_text(f"{SEARCH}\nnameserver {host}\n")
    allow()
    with listening(host):
        with pytest.raises(UnprovenError, match="name server"):
            check(host)
        services["kube-dns.kube-system.svc.example.test."] = socket.EAI_AGAIN
        with name_server(host), pytest.raises(UnprovenError, match="name server"):
            check(host)
    assert not released.done()


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"# a note\n\nnameserver 127.0.0.2\nnameserver 127.0.0.3\n{SEARCH} hospital.test", "127.0.0.2"),
        ("search north.svc.example.test.\r\nnameserver\t::1\r\n", "::1"),
        ("nameserver 127.0.0.2\nsearch hospital.test", None),
        ("nameserver 127.0.0.2", None),
        (f"{SEARCH}\nnameserver", None),
    ],
)
def test_only_the_clusters_own_name_server_is_asked(settings, text, expected):
    settings.write_text(text)
    assert network.own_resolver("north") == (expected and Resolver(host=expected, domain="example.test"))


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


OWN_SLOT = {"podSelector": {"matchLabels": {SLOT_LABEL: "1"}}}


@pytest.mark.parametrize(
    ("rules", "slot", "is_open"),
    [
        ([{"to": [OWN_SLOT]}], "1", False),
        ([{"to": [OWN_SLOT]}], "0", True),
        ([{"to": [OWN_SLOT]}], None, True),
        ([{"to": [OWN_SLOT]}, {"ports": [{"port": 53}]}], "1", True),
        ([{"to": []}], "1", True),
        ([{"to": [OWN_SLOT | {"namespaceSelector": {}}]}], "1", True),
        ([{"to": [OWN_SLOT, {"ipBlock": {"cidr": "10.0.0.0/8"}}]}], "1", True),
        ([{"to": [OWN_SLOT, {"podSelector": {}}]}], "1", True),
        ([{"to": [{"podSelector": {"matchExpressions": [{"key": SLOT_LABEL, "operator": "Exists"}]}}]}], "1", True),
    ],
)
def test_a_policy_may_open_only_the_slot_of_the_pods_job(rules, slot, is_open):
    spec = OWN_SLOT | {"policyTypes": ["Egress"], "egress": rules}
    problem = policy_problem([DENIAL, {"metadata": {"name": "peers"}, "spec": spec}], {SLOT_LABEL: "1"}, slot)
    assert "peers allows egress" in problem if is_open else problem is None


def test_a_pod_needs_a_policy():
    assert "no NetworkPolicy" in policy_problem([], {})
