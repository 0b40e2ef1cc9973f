"""The registry: indices, expiry and capacity."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedjob_aggregator._members.groups import Group
from fedjob_aggregator._members.registry import Registrations
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.registration import LOST_SECONDS, ExternalGroup, RegisterRequest
from tests.unit.aggregator.rounds.test_machine import code_of

BEGAN = datetime(2026, 1, 1, tzinfo=UTC)
KEY = "the aggregators' key"


class Registry(Registrations):
    """A registry with a frozen clock."""

    def __init__(self, folder, groups, **limits):
        self.now = 0.0
        wall_clock = lambda: BEGAN + timedelta(seconds=self.now)  # noqa: E731
        super().__init__(folder, groups, key=KEY, wall_clock=wall_clock, clock=lambda: self.now, **limits)

    def at(self, now):
        self.now = now
        return self


def a_registry(*groups: tuple[str, int, int, str | None], most=1000, per_host=64, folder=Path("nowhere")):
    made = tuple(
        Group(external=ExternalGroup(group=name, first=first, count=count), token=token)
        for name, first, count, token in groups or [("clients", 0, most, None)]
    )
    return Registry(folder, made, max_clients=most, max_per_host=per_host)


def register(registry, number, *, now=0.0, boot=None, peer=None, shown=None, **fields):
    request = RegisterRequest(boot_id=boot or f"boot-{number}", **{"secret": f"secret-{number}", **fields})
    return registry.at(now).accept(request, peer=peer or f"10.0.0.{number}", shown=shown)


def hear(registry, number, *, now, boot=None):
    return registry.at(now).hear(boot or f"boot-{number}")


def test_indices_are_given_in_the_order_of_registration_and_kept():
    registry = a_registry()
    assert [register(registry, number).index for number in (5, 3, 9)] == [0, 1, 2]
    assert register(registry, 3, boot="restarted").index == 1
    assert [member.client for member in registry.at(0.0).members()] == [0, 1, 2]


async def test_after_a_restart_clients_are_absent_until_they_reconnect(tmp_path):
    before = a_registry()
    for number in (1, 2):
        register(before, number)
    registry = a_registry(folder=tmp_path)
    await registry.adopt(before.known())
    assert registry.at(1.0).connected() == 0
    assert [member.is_lost for member in registry.members()] == [False, False], "their job waits for them"
    hear(registry, 2, now=1.0)
    assert registry.connected() == 1
    assert await registry.compact() == 1
    assert [member.boot_id for member in registry.members()] == ["boot-2"]


def test_a_client_without_a_secret_is_a_new_one_after_each_start():
    registry = a_registry()
    assert register(registry, 1, secret=None).index == 0
    assert register(registry, 1, secret=None).index == 0, "a repeated registration"
    assert register(registry, 1, secret=None, boot="restarted").index == 1


def test_an_index_is_granted_if_it_is_free():
    registry = a_registry(("a", 0, 2, None), ("b", 2, 2, None))
    assert register(registry, 1, client=3).index == 3
    assert register(registry, 2, client=3).index == 0
    assert register(registry, 3, client=9).index == 1
    assert register(registry, 1, client=2, boot="restarted").index == 3, "a client keeps its index"


def test_a_client_is_lost_after_30_seconds_and_reconnects_on_its_next_poll():
    registry = a_registry()
    register(registry, 1)
    assert not registry.at(LOST_SECONDS - 0.1).members()[0].is_lost
    assert registry.at(LOST_SECONDS).members()[0].is_lost
    assert registry.at(LOST_SECONDS).connected() == 0
    hear(registry, 1, now=50.0)
    (back,) = registry.at(50.0).members()
    assert (back.is_lost, back.since, back.client) == (False, BEGAN + timedelta(seconds=50), 0)


def test_a_new_client_takes_the_slot_of_a_lost_one():
    registry = a_registry(("outside", 3, 2, None))
    assert [register(registry, number).index for number in (1, 2)] == [3, 4]
    with pytest.raises(Refusal, match="all 2 slots"):
        register(registry, 7)
    hear(registry, 2, now=40.0)
    assert register(registry, 7, now=40.0).index == 3
    assert code_of(hear, registry, 1, now=41.0) is ErrorCode.NOT_FOUND


def test_a_second_process_with_the_same_secret_takes_over_permanently():
    registry = a_registry()
    register(registry, 1)
    assert register(registry, 1, boot="second").index == 0
    assert code_of(hear, registry, 1, now=1.0) is ErrorCode.NOT_FOUND
    assert registry.index_of("boot-1") is None
    assert code_of(register, registry, 1) is ErrorCode.REPLACED
    assert hear(registry, 1, now=1.0, boot="second").index == 0
    assert register(registry, 1, boot="third").index == 0


def test_the_boot_id_of_another_client_is_refused():
    registry = a_registry()
    register(registry, 1)
    assert code_of(register, registry, 2, boot="boot-1") is ErrorCode.FORBIDDEN
    assert registry.index_of("boot-1") == 0


def test_each_group_requires_its_own_token():
    registry = a_registry(("a", 0, 1, "secret-a"), ("b", 1, 1, "secret-b"))
    assert register(registry, 1, shown="secret-b").index == 1
    assert register(registry, 2, shown="secret-a", group="a").index == 0
    for shown, group, code in (
        (None, None, ErrorCode.BAD_TOKEN),
        ("secret", "a", ErrorCode.BAD_TOKEN),
        ("secret-b", "a", ErrorCode.BAD_TOKEN),
        ("secret-a", "c", ErrorCode.FORBIDDEN),
    ):
        with pytest.raises(Refusal) as caught:
            register(registry, 3, shown=shown, group=group)
        assert caught.value.code is code


def test_a_flood_from_one_host_leaves_room_for_the_others():
    registry = a_registry(per_host=3)
    for number in range(3):
        register(registry, 10 + number, peer="10.0.0.1")
    with pytest.raises(Refusal, match=r"3 clients were registered by 10.0.0.1"):
        register(registry, 20, peer="10.0.0.1")
    assert register(registry, 2).index == 3


def test_clients_with_the_token_may_share_a_host_such_as_a_proxy():
    registry = a_registry(("outside", 0, 9, "let-me-in"), per_host=3)
    for number in range(9):
        assert register(registry, number, peer="10.0.0.1", shown="let-me-in").index == number


def test_the_total_is_bounded_and_lost_clients_are_evicted():
    registry = a_registry(most=2)
    register(registry, 1)
    register(registry, 2)
    with pytest.raises(Refusal, match="2 clients are registered already"):
        register(registry, 3)
    hear(registry, 2, now=30.0)
    register(registry, 3, now=30.0)
    assert [entry.boot_id for entry in registry.entries()] == ["boot-2", "boot-3"]


def test_tokens_are_per_client_and_do_not_reveal_the_job_token():
    registry = a_registry()
    tokens = {registry.token_of(register(registry, number).boot_id) for number in range(3)}
    assert len(tokens) == 3
    assert KEY not in str(tokens)


def test_a_manually_registered_client_is_listed_but_gets_no_index():
    registry = a_registry()
    entry = registry.accept(RegisterRequest(client_url="http://a/"), peer="me")
    assert (entry.url, entry.index, registry.token_of(entry.boot_id), registry.at(0.0).members()) == (
        "http://a",
        None,
        None,
        (),
    )
    with pytest.raises(Refusal, match="boot_id or client_url is missing"):
        registry.accept(RegisterRequest(), peer="me")


@pytest.fixture
def registry(tmp_path):
    """Return a registry of four clients, of which only 1 and 3 are connected after 35 seconds."""
    registry = a_registry(folder=tmp_path)
    for number in range(4):
        register(registry, number)
    for number in (1, 3):
        hear(registry, number, now=35.0)
    return registry


async def test_a_session_numbers_the_connected_clients_and_changes_only_indices_that_are_too_high(registry):
    assert await registry.compact() == 2
    assert [registry.index_of(f"boot-{number}") for number in range(4)] == [None, 1, None, 0]


async def test_clients_keep_their_indices_in_a_session_with_more_slots(registry):
    assert await registry.compact(places=4) == 2
    assert [registry.index_of(f"boot-{number}") for number in range(4)] == [None, 1, None, 3]


async def test_new_clients_replace_lost_ones_in_a_waiting_session(registry):
    for _ in range(2):
        await registry.replace_lost(3)
        assert [registry.index_of(f"boot-{number}") for number in range(4)] == [None, 1, 2, 0]
    register(registry, 0)
    assert registry.index_of("boot-0") == 3, "a late client gets a different index"


@pytest.mark.costly
@given(st.lists(st.tuples(st.sampled_from("rh"), st.integers(0, 6), st.integers(0, 2), st.floats(0, 20)), max_size=60))
def test_indices_are_unique_and_limits_hold(events):
    registry = a_registry(("a", 0, 2, None), ("b", 2, 1, None), most=5, per_host=2)
    now = 0.0
    for kind, number, boot, later in events:
        now += later
        try:
            if kind == "r":
                register(registry, number, boot=f"boot-{number}-{boot}", now=now, peer=f"10.0.0.{number % 3}")
            else:
                hear(registry, number, boot=f"boot-{number}-{boot}", now=now)
        except Refusal:
            pass
        assert all(registry.index_of(entry.boot_id) == entry.index for entry in registry.entries())
        indices = [entry.index for entry in registry.entries()]
        assert len(set(indices)) == len(indices)
        assert set(indices) <= {0, 1, 2}
        assert len(indices) <= 5
