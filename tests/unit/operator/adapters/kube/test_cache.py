"""The pod cache under any ordering of watch events, lists and responses."""

import copy

import pytest

from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._core.state.observed import PodPhase
from tests.unit.operator.adapters.kube.pod_documents import JOB, pod, ready


@pytest.fixture
def woken():
    return []


@pytest.fixture
def cache(woken):
    return PodCache(JOB, lambda: woken.append(JOB), set())


def slots(cache):
    return sorted((view.index, view.phase) for view in cache.pods())


def numbered(index, document=pod):
    return document(index=index, uid=f"uid-{index}")


def test_an_event_without_changes_triggers_no_wakeup(cache, woken):
    cache.put(numbered(0))
    again = numbered(0)
    again["metadata"]["resourceVersion"] = "900"
    cache.put(again)
    assert woken == [JOB]


def test_a_late_event_does_not_restore_a_deleted_pod(cache, woken):
    cache.replace([numbered(0)], mark=cache.mark())
    cache.remove("uid-0")
    cache.put(numbered(0, ready))
    assert slots(cache) == []
    assert woken == [JOB, JOB]


def test_a_response_does_not_overwrite_newer_watch_events(cache):
    mark = cache.mark()
    cache.put(numbered(0, ready))
    cache.answered(numbered(0), mark=mark)
    assert slots(cache) == [(0, PodPhase.READY)]


def test_a_list_recovers_missed_watch_events(cache, woken):
    cache.put(numbered(0))
    cache.put(numbered(1))
    woken.clear()
    cache.replace([numbered(1, ready), numbered(2)], mark=cache.mark())
    assert slots(cache) == [(1, PodPhase.READY), (2, PodPhase.STARTING)]
    assert woken == [JOB] * 3


def test_a_list_does_not_overwrite_newer_watch_events(cache):
    cache.put(numbered(0))
    mark = cache.mark()
    cache.put(numbered(0, ready))
    cache.put(numbered(1))
    cache.replace([numbered(0)], mark=mark)
    assert slots(cache) == [(0, PodPhase.READY), (1, PodPhase.STARTING)]


def test_an_unchanged_list_triggers_no_wakeup(cache, woken):
    assert not cache.listed.is_set()
    cache.replace([], mark=cache.mark())
    assert cache.listed.is_set()
    cache.replace([], mark=cache.mark())
    assert woken == []


def owned_by(**reference):
    foreign = copy.deepcopy(ready())
    foreign["metadata"]["ownerReferences"][0] |= reference
    return foreign


FOREIGN = {
    "in another namespace": ready(metadata={**ready()["metadata"], "namespace": "other"}),
    "of another kind": owned_by(kind="Job"),
    "of another API group": owned_by(apiVersion="example.com/v1"),
    "not controlled by it": owned_by(controller=False),
    "of a job that had its name": owned_by(uid="older"),
}


@pytest.mark.parametrize("foreign", FOREIGN.values(), ids=FOREIGN)
def test_a_pod_that_the_job_does_not_control_is_never_its_own(cache, foreign):
    cache.put(foreign)
    cache.answered(foreign, mark=cache.mark())
    cache.replace([foreign], mark=cache.mark())
    assert cache.pods() == ()


def test_an_unschedulable_pod_is_tracked_until_scheduled_or_deleted(cache):
    words = "0/3 nodes are available: 3 Insufficient cpu."
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": words}
    unscheduled_pod = pod(index=0, uid="uid-0", status={"phase": "Pending", "conditions": [condition]})
    assert cache.without_room == set()
    for end in (lambda: cache.put(numbered(0, ready)), cache.close):
        cache.put(unscheduled_pod)
        assert cache.without_room == {"uid-0"}
        end()
        assert cache.without_room == set()
