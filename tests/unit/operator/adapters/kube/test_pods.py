"""A job's pods on the API server: the objects created, their order, and creation failures."""

import pytest

from fedjob_operator._adapters.kube.documents import CLAIMS, DEPLOYMENTS, PODS, SECRETS, SERVICES, JobKey, uid_of
from fedjob_operator._adapters.kube.pod_cache import PodCache
from fedjob_operator._adapters.kube.pods import KubePods
from fedjob_operator._api.settings import JobSettings, NetworkSettings
from fedjob_operator._api.status_models import CommittedModel, Serving
from fedjob_operator._build.pod_parts import GRACE_SECONDS
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.observed import PodPhase, PodRole
from fedjob_operator._ports import CallError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._kubernetes.errors import ApiUnavailableError
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import aggregator_key, credential
from tests.support.builders import JobBuilder, chain_digest
from tests.unit.operator.adapters.kube.fake_api import FakeApi, conflict, refused, unavailable

OLD, NEW = "11111111-old", "22222222-new"
AGGREGATOR = CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0)
CLIENT = CreatePod(role=PodRole.CLIENT, index=1, ordinal=0)
SETTINGS = JobSettings()


def job(uid=NEW, **spec):
    built = JobBuilder().having(**spec).accepted().build()
    return built.model_copy(update={"metadata": built.metadata.model_copy(update={"uid": uid, "namespace": "lab"})})


class JobPods:
    """A job's pods on a fake API server."""

    def __init__(self, api, uid=NEW, settings=SETTINGS):
        self.api = api
        self.woken = []
        self.failed = []
        key = JobKey(namespace="lab", name="job", uid=uid)
        self.cache = PodCache(key, lambda: self.woken.append(uid), set())
        self.uid = uid
        self.pods = KubePods(api, self.cache, settings, job_key=f"key of {uid}", failed=lambda: self.failed.append(1))

    async def serve(self, job):
        await self.pods.serve(job, job.status.serving)

    def view(self):
        return [(pod.role, pod.index, pod.ordinal, pod.phase) for pod in self.pods.pods()]


@pytest.fixture
def api():
    return FakeApi()


@pytest.fixture
def job_pods(api):
    return JobPods(api)


def made(api):
    return [(plural, name) for verb, plural, name in api.calls if verb == "create"]


async def test_dependencies_are_created_before_the_aggregator(api, job_pods):
    await job_pods.pods.create(job(), AGGREGATOR)
    assert made(api) == [
        ("services", "job-aggregator"),
        ("secrets", "job-22222222-pods-0"),
        ("secrets", "job-22222222-reader"),
        ("persistentvolumeclaims", "job-22222222-aggregator-0"),
        ("pods", "job-aggregator-0-0"),
    ]
    reader = credential(aggregator_key(f"key of {NEW}"), "reader")
    authority = Authority(f"key of {NEW}").certificate()
    assert api.find(SECRETS, "job-22222222-reader")["stringData"] == {"token": reader, "ca.crt": authority}
    assert job_pods.view() == [(PodRole.AGGREGATOR, 0, 0, PodPhase.STARTING)]
    assert job_pods.woken == [NEW]


async def test_with_network_isolation_a_policy_precedes_the_first_pod(api):
    job_pods = JobPods(api, settings=JobSettings(network=NetworkSettings(operator={}, monitoring={})))
    await job_pods.pods.create(job(), CLIENT)
    assert made(api)[-2:] == [("networkpolicies", "job-22222222-pods"), ("pods", "job-client-1-0")]


def with_standbys():
    return job(aggregator={"replicas": 3})


async def test_the_volume_of_an_aggregator_with_standbys_is_recreated_with_its_next_pod(api, job_pods):
    await job_pods.pods.create(with_standbys(), AGGREGATOR)
    claim = api.find(CLAIMS, "job-22222222-aggregator-0")
    await api.delete(CLAIMS, "lab", "job-22222222-aggregator-0", uid=claim["metadata"]["uid"])
    await job_pods.pods.create(with_standbys(), CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=1))
    assert api.find(CLAIMS, "job-22222222-aggregator-0") is not None


def owners(api, index=0):
    claim = api.find(CLAIMS, f"job-22222222-aggregator-{index}")
    return [reference["uid"] for reference in claim["metadata"].get("ownerReferences", [])]


async def test_a_volume_is_owned_by_its_job_until_it_stores_a_round(api, job_pods):
    await job_pods.pods.create(job(), AGGREGATOR)
    assert owners(api) == [NEW]
    api.find(CLAIMS, "job-22222222-aggregator-0")["metadata"]["ownerReferences"].append({"uid": "another owner"})
    api.fail("update", conflict())
    with pytest.raises(CallError, match="cannot record the job"):
        await job_pods.pods.keep_volumes(job())
    await job_pods.pods.keep_volumes(job())
    assert owners(api) == ["another owner"]
    calls = len(api.calls)
    await job_pods.pods.keep_volumes(job())
    assert len(api.calls) == calls, "the update is not repeated"


async def test_a_volume_marked_for_deletion_stays_owned_by_the_job(api, job_pods):
    owned = job(aggregator={"storage": {"retentionPolicy": {"whenDeleted": "Delete"}}})
    await job_pods.pods.create(owned, AGGREGATOR)
    await job_pods.pods.keep_volumes(owned)
    assert owners(api) == [NEW]


@pytest.mark.parametrize("begun", [JobBuilder().in_round(1, 0), JobBuilder().committed(1)])
async def test_a_volume_created_after_round_1_started_has_no_owner(api, job_pods, begun):
    await job_pods.pods.create(job().model_copy(update={"status": begun.status}), AGGREGATOR)
    assert owners(api) == []


async def test_no_pod_is_created_on_a_terminating_volume(api, job_pods):
    await job_pods.pods.create(with_standbys(), AGGREGATOR)
    api.find(CLAIMS, "job-22222222-aggregator-0")["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    with pytest.raises(CallError, match="is still being deleted"):
        await job_pods.pods.create(with_standbys(), CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=1))


async def test_deleted_objects_are_recreated_for_the_next_pod(api, job_pods):
    await job_pods.pods.create(job(), AGGREGATOR)
    api.remove(SECRETS, "job-22222222-pods-0")
    await job_pods.pods.refresh(None)
    await job_pods.pods.create(job(), CLIENT)
    assert api.find(SECRETS, "job-22222222-pods-0") is not None


@pytest.mark.parametrize("kind", [SERVICES, PODS], ids=lambda kind: kind.plural)
async def test_creation_waits_for_objects_of_the_old_job(api, job_pods, kind):
    await JobPods(api, OLD).pods.create(job(OLD), AGGREGATOR)
    for left in (SERVICES, PODS):
        if left is not kind:
            for name in ("job-aggregator", "job-aggregator-0-0"):
                api.remove(left, name)
    with pytest.raises(CallError, match=f"{kind.plural}/.* of the previous job of this name is still being"):
        await job_pods.pods.create(job(), AGGREGATOR)
    assert job_pods.view() == []
    for name in ("job-aggregator", "job-aggregator-0-0"):
        api.remove(kind, name)
    await job_pods.pods.create(job(), AGGREGATOR)
    assert job_pods.view() != []


async def test_a_service_with_another_owner_is_reported(api, job_pods):
    api.put(SERVICES, {"metadata": {"name": "job-aggregator", "namespace": "lab"}})
    with pytest.raises(
        CallError, match=r"services/job-aggregator belongs to another owner: delete it, or rename the job"
    ):
        await job_pods.pods.create(job(), AGGREGATOR)


async def test_secrets_are_never_read(api, job_pods):
    await job_pods.pods.create(job(), AGGREGATOR)
    again = JobPods(api)
    await again.pods.create(job(), AGGREGATOR)
    assert api.counts["get", "secrets"] == 0
    assert api.counts["list", "secrets"] == 0


QUOTA = 'pods "job-client-1-0" is forbidden: exceeded quota: small, requested: pods=1, used: pods=2, limited: pods=2'
POLICY = 'pods "x" is forbidden: violates PodSecurity "restricted:latest": allowPrivilegeEscalation != false'


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (refused(QUOTA), Reason.QUOTA_EXCEEDED),
        (refused(POLICY), Reason.POD_REFUSED),
        (refused('Pod "x" is invalid: spec.containers[0].image: Required value', 422), Reason.POD_REFUSED),
        (refused("unable to create new content in namespace lab because it is being terminated"), None),
        (unavailable(), None),
    ],
)
async def test_pod_creation_failures_are_reported(api, job_pods, error, code):
    await job_pods.pods.create(job(), AGGREGATOR)
    api.fail("create", error)
    with pytest.raises(CallError) as caught:
        await job_pods.pods.create(job(), CLIENT)
    assert caught.value.code == code
    assert str(error) in str(caught.value)
    assert "pod job-client-1-0 cannot be created" in str(caught.value)
    assert job_pods.failed == [1]


# Deleting


async def test_a_slowly_terminating_pod_is_stopping_until_it_is_gone():
    job_pods = JobPods(FakeApi(graceful=True))
    await job_pods.pods.create(job(), CLIENT)
    await job_pods.pods.delete(DeletePod(pod=job_pods.pods.pods()[0]))
    assert job_pods.view() == [(PodRole.CLIENT, 1, 0, PodPhase.STOPPING)]
    assert job_pods.api.find(PODS, "job-client-1-0")["metadata"]["deletionGracePeriodSeconds"] == GRACE_SECONDS
    job_pods.cache.remove(uid_of(job_pods.api.find(PODS, "job-client-1-0")))
    assert job_pods.view() == []


async def test_another_pod_under_that_name_is_left_alone(api, job_pods):
    await job_pods.pods.create(job(), CLIENT)
    old = DeletePod(pod=job_pods.pods.pods()[0])
    api.remove(PODS, "job-client-1-0")
    await JobPods(api).pods.create(job(), CLIENT)
    await job_pods.pods.delete(old)
    assert api.find(PODS, "job-client-1-0") is not None
    assert job_pods.view() == []


@pytest.mark.parametrize("error", [unavailable(), refused("no")])
async def test_a_pod_that_cannot_be_deleted_now_is_retried(api, job_pods, error):
    await job_pods.pods.create(job(), CLIENT)
    api.fail("delete", error)
    with pytest.raises(CallError, match="pod job-client-1-0 cannot be deleted"):
        await job_pods.pods.delete(DeletePod(pod=job_pods.pods.pods()[0]))
    assert job_pods.view() == [(PodRole.CLIENT, 1, 0, PodPhase.STARTING)]


# Listing


async def test_a_failed_list_keeps_the_known_pods(api, job_pods):
    await job_pods.pods.create(job(), AGGREGATOR)
    api.fail("list", unavailable())
    with pytest.raises(ApiUnavailableError):
        await job_pods.pods.refresh(None)
    assert len(job_pods.view()) == 1


# Checking

TWO_GROUPS = [{"name": "small", "replicas": 2}, {"name": "big", "replicas": 1}]


async def test_one_pod_of_each_kind_is_checked_and_none_is_created(api, job_pods):
    spec = {"clientGroups": TWO_GROUPS, "evaluation": {"modes": ["Evaluator"]}}
    assert (await job_pods.pods.check(job(**spec))).problem is None
    assert sorted(name for verb, _, name in api.calls if verb == "dry-run") == [
        "job-aggregator-0-0", "job-client-0-0", "job-client-2-0", "job-evaluator-0-0",
    ]  # fmt: skip
    assert api.objects == {}


async def test_a_build_failure_is_a_template_problem(job_pods):
    spec = job(aggregator={"template": {"spec": {"containers": 7}}})
    assert (await job_pods.pods.check(spec)).problem.startswith("spec.aggregator.template: ")


async def test_an_existing_pod_or_lack_of_capacity_does_not_invalidate_the_template(api, job_pods):
    await job_pods.pods.create(job(), AGGREGATOR)
    api.fail("dry-run", refused(QUOTA), times=1)
    assert (await job_pods.pods.check(job())).problem is None


async def test_the_check_is_inconclusive_without_a_response(api, job_pods):
    api.fail("dry-run", unavailable())
    with pytest.raises(CallError, match="cannot be checked"):
        await job_pods.pods.check(job())


def serving(replicas, **spec):
    model = CommittedModel(round=2, digest=chain_digest(2))
    built = job(**spec)
    desired = Serving(replicas=replicas, service="job-serve", model=model)
    return built.model_copy(update={"status": built.status.model_copy(update={"serving": desired})})


async def test_servers_are_created_with_their_dependencies_and_then_only_scaled(api, job_pods):
    await job_pods.serve(serving(2))
    assert api.find(DEPLOYMENTS, "job-serve")["spec"]["replicas"] == 2
    assert made(api) == [
        ("secrets", "job-22222222-pods-0"),
        ("secrets", "job-22222222-predict"),
        ("services", "job-serve"),
        ("deployments", "job-serve"),
    ]
    await JobPods(api).serve(serving(2))
    assert [verb for verb, plural, _ in api.calls if plural == "deployments" and verb in ("update", "replace")] == []
    await job_pods.serve(serving(0))
    assert api.find(DEPLOYMENTS, "job-serve")["spec"]["replicas"] == 0


async def test_servers_of_another_job_with_the_same_name_are_not_touched(api, job_pods):
    old = serving(2).model_copy(update={"metadata": job(OLD).metadata})
    await JobPods(api, OLD).serve(old)
    with pytest.raises(CallError, match="is still being deleted"):
        await job_pods.serve(serving(1))
    assert api.find(DEPLOYMENTS, "job-serve")["spec"]["replicas"] == 2


async def test_servers_cannot_use_a_disallowed_service_account(api):
    job_pods = JobPods(api, settings=JobSettings(service_accounts=frozenset({"good"})))
    evaluation = {"template": {"spec": {"serviceAccountName": "mighty"}}}
    with pytest.raises(CallError, match="mighty") as caught:
        await job_pods.serve(serving(1, evaluation=evaluation))
    assert caught.value.code == Reason.INVALID_POD_TEMPLATE
    assert made(api) == []


async def test_a_quota_on_limits_refuses_the_job_in_the_words_of_the_api_server(api, job_pods):
    refusal = 'pods "p" is forbidden: failed quota: small: must specify limits.cpu for: aggregator'
    api.fail("dry-run", refused(refusal))
    assert (await job_pods.pods.check(job())).problem == f"spec.aggregator: {refusal}"


async def test_a_refusal_blames_no_template_that_the_manifest_lacks(api, job_pods):
    api.fail("dry-run", refused("a webhook says no"))
    assert (await job_pods.pods.check(job())).problem == "spec.aggregator: a webhook says no"
