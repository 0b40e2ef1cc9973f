"""What the sites' policies mean for silent clients. The model check has the course of a job."""

import pytest

from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.actions import DirectPulse, ReportFailure, StartTask
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import NeededPeers
from fedjob_protocol.aggregator_api import PulseView
from tests.support.builders import a_job, at, decided, of_type, only, seen, settled

KEYS = tuple(f"ed25519:{digit * 64}" for digit in "0123")
POLICY = {"minReports": 3, "onSilence": "LeaveOut"}
SITES = [{"name": "sites", "external": {"minClients": 4}}]
JOB = a_job().having(clientGroups=SITES, privacy={"secureAggregation": {}}).policy(**POLICY).in_round(1, 0, 1, 2, 3)


def with_infos(there, **fields):
    infos = {
        name: info.model_copy(update={"identity": KEYS[info.index], **fields})
        for name, info in there.observed.infos.items()
    }
    return there.with_observed(infos=infos)


def site_3_silent(**fields):
    there = seen().aggregator(committed=0).configured(0, 1, 2).members(lost=(3,)).round(1, "Open")
    run = there.observed.members[3].boot_id
    pulse = PulseView(client=3, run=run, silent_since=at(0))
    return with_infos(there, **fields).with_observed(pulses={(3, run): pulse})


@pytest.mark.parametrize("least", [None, 3], ids=["no policy", "ChangingRoster"])
def test_a_site_is_left_out_if_the_others_allow_it(least):
    there = site_3_silent(has_pulse=True, needed_peers=least and NeededPeers(identities=KEYS, least=least))
    job, _ = settled(JOB, there)
    assert [entry.left_out for entry in job.status.clients.silent] == [True]
    assert only(decided(job, there), ReportFailure).report.reason == Reason.CLIENT_SILENT


def test_the_job_waits_rather_than_have_its_sum_refused():
    there = site_3_silent(has_pulse=True, needed_peers=NeededPeers(identities=KEYS, least=4))
    job, _ = settled(JOB, there)
    (entry,) = job.status.clients.silent
    assert not entry.left_out
    assert "policy of client 0 needs 4" in entry.message
    assert entry.message in job.status.message
    assert job.status.phase is Phase.WAITING_FOR_CLIENTS
    assert not of_type(decided(job, there), ReportFailure | StartTask)


def test_a_silent_site_stays_named_until_the_aggregator_has_listed_its_members():
    there = site_3_silent(has_pulse=False)
    job, _ = settled(JOB, there)
    assert job.status.clients.silent
    restarted = there.with_observed(members=None, pulses={})
    assert decided(job, restarted).status.clients.silent == job.status.clients.silent


def test_a_pod_of_an_earlier_release_is_neither_directed_nor_named():
    job = a_job().clients(4).policy(**POLICY).in_round(1, 0, 1, 2, 3)
    there = seen().aggregator(committed=0).ready(0, 1, 2, 3).round(1, "Open")
    decision = decided(job, there, now=at(50))
    assert not of_type(decision, DirectPulse)
    assert decision.status.clients.silent is None


def test_a_pod_without_a_pulse_is_named_only_if_it_does_not_answer_either():
    job = a_job().clients(4).policy(**POLICY).in_round(1, 0, 1, 2, 3)
    there = seen().aggregator(committed=0).ready(0, 1, 2, 3).round(1, "Open")
    run = next(pod.incarnation for pod in there.observed.pods if pod.index == 3)
    there = there.with_observed(pulses={(3, run): PulseView(client=3, run=run, silent_since=at(0))})
    call = only(decided(job, there), DirectPulse)
    assert decided(job, there).status.clients.silent is None
    assert decided(job, there.answered(call, call.target)).status.clients.silent is None
    assert [entry.client for entry in decided(job, there.failing(call)).status.clients.silent] == [3]


@pytest.mark.parametrize(("silent_since", "left_out"), [(at(0), [3]), (None, [])], ids=["silent node", "busy trainer"])
def test_a_pod_that_is_no_longer_ready_is_left_out_only_if_its_pulse_has_stopped(silent_since, left_out):
    job = a_job().clients(4).policy(**POLICY).in_round(1, 0, 1, 2, 3)
    there = seen().aggregator(committed=0).ready(0, 1, 2).starting(3).round(1, "Open")
    run = next(pod.incarnation for pod in there.observed.pods if pod.index == 3)
    there = there.with_observed(pulses={(3, run): PulseView(client=3, run=run, silent_since=silent_since)})
    job, decision = settled(job, there)
    assert [entry.client for entry in job.status.clients.silent or ()] == left_out
    assert [report.client for report in of_type(decision, ReportFailure)] == left_out
