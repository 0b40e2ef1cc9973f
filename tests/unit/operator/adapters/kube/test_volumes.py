"""The volume that a new job gets."""

import re

import pytest

from fedjob_operator._adapters.kube.documents import CLAIMS, PODS, SERVICES
from fedjob_operator._api.volumes import CLAIM_ANNOTATION, HOLDER_ANNOTATION
from fedjob_protocol._codes.reasons import Reason
from tests.unit.operator.adapters.kube.fake_api import FakeApi
from tests.unit.operator.adapters.kube.test_pods import AGGREGATOR, OLD, JobPods, job

CLAIM = "job-11111111-aggregator-0"


@pytest.fixture
async def api():
    """A cluster with the kept claim of a deleted job, and its Service."""
    api = FakeApi()
    pods = JobPods(api, OLD).pods
    await pods.create(job(OLD), AGGREGATOR)
    await pods.keep_volumes(job(OLD))
    api.remove(PODS, "job-aggregator-0-0")
    return api


async def checked(api, mark=None, **metadata):
    metadata["annotations"] = {CLAIM_ANNOTATION: mark} if mark else {}
    return await JobPods(api).pods.check(
        job().model_copy(update={"metadata": job().metadata.model_copy(update=metadata)})
    )


@pytest.mark.parametrize("mark", [None, "new", f"copied/{CLAIM}"])
async def test_a_manifest_that_is_applied_again_or_copied_starts_anew(api, mark):
    check = await checked(api, mark)
    assert (check.problem, check.record) == (None, None)


async def test_a_restored_service_leads_to_the_claim_also_after_a_crash(api):
    del api.find(SERVICES, "job-aggregator")["metadata"]["ownerReferences"]
    for _ in range(2):
        assert (await checked(api)).record.volume.job_uid == OLD


async def test_a_manifest_beside_a_restored_claim_says_how_to_continue(api):
    api.find(CLAIMS, CLAIM)["metadata"]["uid"] = "restored"
    assert f"fedjob.dev/volume=job/{CLAIM};" in (await checked(api)).problem
    assert (await checked(api, f"job/{CLAIM}")).record.volume.claims == (CLAIM,)


async def test_a_restored_job_waits_for_its_claim(api):
    api.remove(CLAIMS, CLAIM)
    assert f"there is no claim {CLAIM}" in (await checked(api, f"job/{CLAIM}")).problem


async def test_a_claim_of_another_namespace_is_refused_and_unchanged(api):
    assert "is from namespace lab" in (await checked(api, f"job/{CLAIM}", namespace="other")).problem
    assert api.find(CLAIMS, CLAIM)["metadata"]["annotations"][HOLDER_ANNOTATION] == f"job/{OLD}"


async def test_a_claim_is_not_taken_while_the_earlier_aggregator_exists(api):
    await JobPods(api, OLD).pods.create(job(OLD), AGGREGATOR)
    assert (await checked(api, f"job/{CLAIM}")).reason is Reason.VOLUME_IN_USE


async def test_a_users_own_claim_is_not_written_until_it_is_labelled(api):
    claim = api.put(CLAIMS, {"metadata": {"name": "mine", "namespace": "lab"}})
    await JobPods(api, OLD).pods.keep_volumes(job(OLD, aggregator={"storage": {"claimName": "mine"}}))
    assert api.find(CLAIMS, "mine") is claim
    advice = re.findall(r"(\S+/\S+)=([\w-]+)", (await checked(api, "job/mine")).problem.replace("UID", OLD))
    claim["metadata"] |= {"labels": dict(advice[:3]), "annotations": dict(advice[3:4])}
    assert (await checked(api, "job/mine")).record.volume.job_uid == OLD
