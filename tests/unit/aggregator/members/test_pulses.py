"""Whose pulse has stopped, and that no outage makes it look so."""

import pytest

from fedjob_aggregator._members.pulses import KEPT_RUNS, Pulses
from fedjob_protocol._messages.pulse import PULSE_SECONDS, SILENT_SECONDS
from fedjob_protocol._messages.registration import Poll
from tests.support.builders import at
from tests.unit.aggregator.members.test_registry import a_registry, register


class Listener(Pulses):
    """Has a clock that a test sets."""

    def __init__(self):
        self.now = 0.0
        super().__init__(lambda: at(self.now), lambda: self.now)

    def spend(self, seconds, *clients, **way):
        """Let some clients send their pulses while the operator keeps asking, and return those that are silent."""
        for _ in range(round(seconds / PULSE_SECONDS)):
            self.now += PULSE_SECONDS
            self.report()
            for client in clients:
                self.hear(client, "run", **way)
        return {pulse.client: pulse.silent_since for pulse in self.report() if pulse.silent_since}


def test_a_client_is_silent_from_a_minute_after_its_last_pulse_until_its_next():
    pulses = Listener()
    assert pulses.spend(20, 0, 1) == {}
    assert pulses.spend(SILENT_SECONDS - PULSE_SECONDS, 0) == {}
    assert pulses.spend(PULSE_SECONDS, 0) == {1: at(20)}
    assert pulses.spend(PULSE_SECONDS, 0, 1) == {}


def test_the_sleep_of_the_machine_is_no_silence():
    pulses = Listener()
    pulses.spend(20, 0, 1)
    pulses.now += 36_000
    assert pulses.spend(20, 0) == {}


def test_an_outage_of_the_hub_is_no_silence_but_that_of_one_site_is():
    pulses = Listener()
    pulses.spend(20, 0, 1, through_hub=True)
    assert pulses.spend(3600, 2) == {}, "a pod beside the sites says nothing about the hub"
    assert pulses.spend(20, 0, through_hub=True) == {}
    assert 1 in pulses.spend(SILENT_SECONDS, 0, through_hub=True)


def test_a_client_cannot_fill_the_memory_with_runs():
    pulses = Listener()
    for run in range(100):
        pulses.hear(0, str(run))
    assert [pulse.run for pulse in pulses.report()] == [str(run) for run in range(100 - KEPT_RUNS, 100)]


@pytest.mark.parametrize("has_left", [False, True])
async def test_a_pulse_keeps_a_member_connected_unless_it_has_left(has_left):
    registry = a_registry()
    register(registry, 1)
    registry.hear_pulse(0, "boot-1")
    if has_left:
        await registry.requests(Poll(boot_id="boot-1", is_leaving=True), seconds=0)
    for now in range(10, 600, 10):
        registry.at(now).hear_pulse(0, "boot-1")
    assert [member.is_lost for member in registry.members()] == [has_left]
    assert len(registry.pulses.report()) == (0 if has_left else 1)
