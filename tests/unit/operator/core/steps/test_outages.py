"""A member loses its link for a while: the round waits if it needs it, and no finished upload is made again."""

from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state import actions
from fedjob_operator._core.state.actions import OpenRound, ReportFailure
from fedjob_operator._core.state.context import LOCAL
from fedjob_operator._ports import CallError
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._messages.registration import LOST_SECONDS
from tests.support.builders import a_job, at, of_type, only, seen, settled
from tests.support.world.federation import FederationWorld
from tests.support.world.simulation import no_faults
from tests.unit.operator.core.federation.test_federation import PLAIN, assert_cost_nothing, completed, messages
from tests.unit.operator.core.test_model_check_steps import MASKS, setting

GROUPS = [{"name": "sites", "external": {"members": ["north", "south", "west", "east"]}}]
JOB = a_job().having(clientGroups=GROUPS, evaluation={"modes": []})
THREE = seen().aggregator(committed=0).configured(0, 1, 2).members(lost=(3,))


def test_a_round_waits_for_a_member_that_it_needs_and_is_running_while_others_work():
    job = JOB.in_round(1, 0, 1, 2, 3)
    for reported, phase in (((0,), Phase.RUNNING), ((0, 1, 2), Phase.WAITING_FOR_CLIENTS)):
        waiting, step = settled(job, THREE.round(1, reported=reported), now=at(30))
        assert (of_type(step, ReportFailure), waiting.status.failed_attempts, waiting.status.phase) == ([], 0, phase)
        assert "round 1 waits for east until its deadline: it needs 4 updates" in waiting.status.message


@pytest.mark.parametrize(
    "job",
    [
        JOB.having(minClients=3).policy(minReports=3).in_round(1, 0, 1, 2, 3),
        JOB.having(minClients=3).policy(clientsPerRound=3).in_round(1, 1, 2, 3),
    ],
    ids=["the others suffice", "another client can be selected"],
)
def test_a_round_that_can_do_without_a_member_does_not_wait(job):
    assert only(settled(job, THREE.round(1), now=at(30))[1], ReportFailure).client == 3


def test_a_secure_sum_waits_for_a_member_that_the_policy_of_a_site_needs():
    job = JOB.having(minClients=3, privacy={"secureAggregation": {}}).policy(minReports=3)
    name, north = next(iter(THREE.observed.infos.items()))
    demand = SimpleNamespace(identities=("the key of east",), least=1)
    strict = THREE.with_observed(infos=THREE.observed.infos | {name: north.model_copy(update={"needed_peers": demand})})
    waiting, step = settled(job.in_round(1, 0, 1, 2, 3), strict.round(1), now=at(30))
    assert of_type(step, ReportFailure) == []
    assert "the policy of north needs 1 of the sites" in waiting.status.message


def test_a_new_operator_takes_over_the_attempt_that_waits():
    job = JOB.in_round(1, 0, 1, 2, 3).with_status(term=2)
    waiting, step = settled(job, THREE.round(1, reported=(0, 1, 2)), now=at(30))
    assert (only(step, OpenRound).spec.attempt, waiting.status.failed_attempts) == (1, 0)


class CutWorld(FederationWorld):
    """The link of east carries nothing for a while, just after a message. Its member keeps running."""

    def __init__(self, job, after, seconds):
        which = replace(setting("federation", job), num_clients=3, is_fixed=True, platform=LOCAL)
        super().__init__(which, 0, faults=no_faults)
        self.uploads = Counter()
        self.cut_at = None
        self._after = after
        self._seconds = seconds

    def _is_cut(self, for_seconds=0.0):
        return self.cut_at is not None and for_seconds <= self.simulation.seconds - self.cut_at < self._seconds

    def _note(self, message):
        if self.cut_at is None and self._after in message:
            self.cut_at = self.simulation.seconds

    def _start_member(self, name, site):
        is_new = site.member is None
        super()._start_member(name, site)
        if not is_new or site.member is None:
            return
        session = site.member.service.transfer._session
        send = session.request

        @asynccontextmanager
        async def request(method, url, **options):
            if name == "east" and self._is_cut():
                raise ConnectionError("no route")
            async with send(method, url, **options) as response:
                self.uploads[name] += "/rounds/1/updates/" in url or "/rounds/1/masked/" in url
                if name == "east":
                    self._note(url)
                yield response

        session.request = request

    async def perform(self, action):
        east = self._indices["east"]
        is_for_east = action.pod.relay is not None and action.pod.index == east
        if is_for_east and self._is_cut():
            raise CallError("east cannot be reached", code=ErrorCode.UNAVAILABLE)
        answer = await super().perform(action)
        if is_for_east:
            self._note(type(action).__name__)
        if isinstance(action, actions.ListReplaced) and self._is_cut(LOST_SECONDS):
            members = [each.model_copy(update={"is_lost": each.client == east}) for each in answer.members]
            return answer.model_copy(update={"members": members})
        return answer


@pytest.mark.costly
@pytest.mark.parametrize("on_quorum_loss", ["Wait", "Fail"])
@pytest.mark.parametrize(
    ("privacy", "after"),
    [(None, "/v1/models/0"), (MASKS, "/rounds/1/ready/"), (MASKS, "/rounds/1/masked/"), (MASKS, "CallRoll")],
    ids=["plain", "before its masked upload", "before the seal", "after the seal"],
)
def test_an_outage_costs_no_attempt_and_no_upload(privacy, after, on_quorum_loss):
    job = PLAIN.having(privacy=privacy).policy(deadlineSeconds=600, maxAttempts=1, onQuorumLoss=on_quorum_loss)
    world = CutWorld(job, after, seconds=100)
    completed(world)
    assert "east: " in messages(world)
    assert world.uploads == {"north": 1, "south": 1, "east": 1}
    assert_cost_nothing(world)
    assert ("the sum is sealed with east" in messages(world)) == (after == "CallRoll")


@pytest.mark.costly
def test_the_uploads_outlast_an_outage_that_is_longer_than_the_deadline():
    world = CutWorld(PLAIN.policy(deadlineSeconds=60), "/v1/models/0", seconds=200)
    assert completed(world).records[1].attempt > 1
    assert world.uploads == {"north": 1, "south": 1, "east": 1}
