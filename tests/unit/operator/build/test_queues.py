"""Pod metadata for jobs in a Kueue queue."""

from dataclasses import replace

from fedjob_operator._adapters.kube.pod_view import view
from fedjob_operator._build.pods import build_pod
from tests.unit.operator.build.test_pods import AGGREGATOR, CLIENT, EVALUATOR, SETTINGS, a_job

QUEUE = "kueue.x-k8s.io/queue-name"
PRIORITY = "kueue.x-k8s.io/priority-class"
GROUP = "kueue.x-k8s.io/pod-group-name"
TOTAL = "kueue.x-k8s.io/pod-group-total-count"


def queued(labels=None, **fields):
    job = a_job(**{"evaluation": {"modes": ["Evaluator"]}, **fields})
    given = {QUEUE: "team-a", PRIORITY: "high", "team": "vision"} if labels is None else labels
    return job.model_copy(update={"metadata": job.metadata.model_copy(update={"labels": given})})


def metadata(job, action):
    return build_pod(job, action, SETTINGS)["metadata"]


def test_clients_and_evaluator_are_one_group_that_is_admitted_together():
    for action in (CLIENT, EVALUATOR):
        found = metadata(queued(), replace(action, pod_group=1764380453))
        assert {key: found["labels"][key] for key in (QUEUE, PRIORITY, GROUP)} == {
            QUEUE: "team-a",
            PRIORITY: "high",
            GROUP: "mnist-0c5f3d1e-1764380453",
        }
        assert found["annotations"] == {TOTAL: "4", "kueue.x-k8s.io/retriable-in-group": "false"}
        assert "team" not in found["labels"]


def test_without_evaluation_the_group_is_the_clients():
    assert metadata(queued(evaluation={"modes": []}), CLIENT)["annotations"][TOTAL] == "3"


def test_aggregators_and_unqueued_jobs_have_no_queue_metadata():
    for found in (metadata(queued(), AGGREGATOR), metadata(queued(labels={PRIORITY: "high"}), CLIENT)):
        assert not any("kueue" in key for key in [*found["labels"], *found.get("annotations", {})])


def test_on_demand_clients_are_admitted_individually():
    found = metadata(queued(clientPods="PerRound"), CLIENT)
    assert (found["labels"][QUEUE], GROUP in found["labels"], "annotations" in found) == ("team-a", False, False)


def test_a_template_can_override_defaults_and_keeps_its_annotations():
    template = {"metadata": {"labels": {QUEUE: "other"}, "annotations": {"mine": "x", TOTAL: "9"}}}
    found = metadata(queued(group={"template": template}), CLIENT)
    assert found["labels"][QUEUE] == "other"
    assert (found["annotations"]["mine"], found["annotations"][TOTAL]) == ("x", "9")


def test_the_longest_name_of_a_job_fits_into_the_name_of_its_group():
    job = queued()
    long = job.model_copy(update={"metadata": job.metadata.model_copy(update={"name": "j" * 40})})
    assert len(metadata(long, replace(CLIENT, pod_group=10**10 - 1))["labels"][GROUP]) <= 63


def test_queue_metadata_round_trips():
    pod = build_pod(queued(), replace(CLIENT, pod_group=1764380453), SETTINGS)
    pod["metadata"]["uid"] = "u"
    assert view(pod).pod_group == 1764380453
    without = build_pod(queued(labels={}), CLIENT, SETTINGS)
    without["metadata"]["uid"] = "u"
    assert view(without).pod_group is None


def test_a_stopped_client_fails_so_that_it_is_replaced_and_keeps_the_kubelets_reason():
    def exit_code(job, action):
        (container,) = build_pod(job, action, SETTINGS)["spec"]["containers"]
        return {item["name"]: item.get("value") for item in container["env"]}.get("FEDJOB_STOPPED_EXIT_CODE")

    assert [exit_code(queued(), action) for action in (CLIENT, EVALUATOR, AGGREGATOR)] == ["143", "143", None]
    assert exit_code(queued(clientPods="PerRound"), CLIENT) == "143"
    assert exit_code(queued(labels={}), CLIENT) == "143"
