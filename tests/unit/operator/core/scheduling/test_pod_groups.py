"""Pods that a queue admits together, and pods held by a third-party finalizer."""

from fedjob_operator._core.scheduling.pods import QUEUE_LABEL, plan_pods
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.context import LOCAL, Context
from fedjob_operator._core.state.observed import PodPhase, PodRole
from tests.support.builders import EPOCH, a_job, at, pod, seen

EVALUATOR = PodRole.EVALUATOR
BEGAN = int(EPOCH.timestamp())


def queued(job):
    """Return the job with a queue set."""
    built = job.build()
    metadata = built.metadata.model_copy(update={"labels": {QUEUE_LABEL: "team-a"}})
    return built.model_copy(update={"metadata": metadata})


def made(job, what, now=EPOCH):
    """Return the groups of the created pods, by slot."""
    actions = plan_pods(Context(job=job, seen=what.observed, now=now, platform=LOCAL)).actions
    return {(action.role, action.index): action.pod_group for action in actions if isinstance(action, CreatePod)}


def stopped(index, **more):
    return pod(index=index, phase=PodPhase.STOPPING, pod_group=BEGAN, **more)


def test_pods_that_start_together_form_one_group_without_the_aggregator():
    found = made(queued(a_job().evaluated().committed(0)), seen(), now=at(7))
    assert found.pop((PodRole.AGGREGATOR, 0)) is None
    assert set(found.values()) == {BEGAN + 7}
    assert len(found) == 4


def test_unqueued_and_on_demand_pods_have_no_groups():
    assert set(made(a_job().committed(0).build(), seen()).values()) == {None}
    on_demand = a_job().having(clientPods="PerRound").accepted()
    assert set(made(queued(on_demand), seen()).values()) == {None}


def test_a_replacement_pod_joins_the_running_group():
    what = seen().pod(pod(index=0, pod_group=BEGAN)).pod(pod(index=2, phase=PodPhase.STARTING, pod_group=BEGAN))
    assert made(queued(a_job().committed(0)), what.exited(index=1), now=at(90))[PodRole.CLIENT, 1] == BEGAN


def test_new_pods_form_a_new_group_after_all_have_ended():
    what = seen().aggregator().pod(stopped(0, is_kept=True)).pod(stopped(1)).exited(index=2)
    found = made(queued(a_job().committed(0)), what, now=at(90))
    assert found == {(PodRole.CLIENT, 0): BEGAN + 90, (PodRole.CLIENT, 2): BEGAN + 90}


def test_a_pod_that_waits_in_an_older_group_is_deleted():
    old, new = (pod(index=index, phase=PodPhase.STARTING, pod_group=BEGAN + index) for index in (0, 1))
    what = seen().aggregator().pod(old).pod(new).observed
    planned = plan_pods(Context(job=queued(a_job().committed(0)), seen=what, now=at(9), platform=LOCAL))
    assert [action.pod.index for action in planned.actions if isinstance(action, DeletePod)] == [0]


def test_a_pod_that_only_a_finalizer_keeps_is_replaced_and_not_counted_as_a_failure():
    job = a_job().clients(3, backoffLimit=0).committed(0).build()
    what = seen().pod(stopped(1, is_kept=True)).observed
    planned = plan_pods(Context(job=job, seen=what, now=EPOCH, platform=LOCAL))
    assert CreatePod(role=PodRole.CLIENT, index=1, ordinal=1) in planned.actions
    assert not planned.lost
