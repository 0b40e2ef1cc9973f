"""A hub waits for a job that is held in an upgrade, and learns of jobs that were deleted unnoticed."""

import copy

import pytest

from fedjob_operator._adapters.kube import hub_keeper
from fedjob_operator._adapters.kube.documents import FEDERATIONS, JOBS, PODS, JobKey
from fedjob_operator._adapters.kube.hub_keeper import HubKeeper
from fedjob_operator._adapters.kube.hubs import Hubs
from fedjob_operator._api.settings import JobSettings, ProgramSettings
from fedjob_operator._api.status import FederatedJobStatus, JobWarning
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.status_rounds import Rounds
from fedjob_operator._api.types import dump
from fedjob_protocol._federation.admin_api import HubAccess, JobView
from tests.support.builders import EPOCH, digest_of
from tests.support.cluster.hubs import example
from tests.unit.operator.adapters.kube.fake_api import FakeApi
from tests.unit.operator.adapters.kube.test_hubs import document, view

HELD = FederatedJobStatus(
    images=Images(client="client:0", aggregator="aggregator:0"),
    rounds=Rounds(committed=1),
    warnings=(JobWarning(reason="StateNotKept", round=1, message="the state has no lasting volume"),),
)


def keeper(api, image):
    settings = JobSettings(aggregator=ProgramSettings(image=image))
    key = JobKey(namespace="lab", name="heart", uid="1234")
    hubs = Hubs(api=api, session=None, key_of=str)
    return HubKeeper(key=key, hubs=hubs, settings=settings, key_id="a", clock=lambda: EPOCH)


def put_job(api, status, federation="heart"):
    job = copy.deepcopy(example("job"))
    job["spec"]["clientGroups"][0]["external"]["federation"] = federation
    api.put(JOBS, job | {"metadata": {"name": "risk", "namespace": "lab", "uid": "present"}, "status": dump(status)})


async def image_after_passes(api, image):
    for _ in range(2):  # the first deletes an outdated pod
        await keeper(api, image).reconcile()
    pod = api.find(PODS, "heart-hub")
    return pod and pod["spec"]["containers"][0]["image"]


@pytest.fixture
async def api():
    api = FakeApi()
    api.put(FEDERATIONS, document())
    assert await image_after_passes(api, "aggregator:0") == "aggregator:0"
    return api


async def test_the_hub_keeps_its_release_until_its_held_job_has_moved(api):
    put_job(api, HELD)
    assert await image_after_passes(api, "aggregator:1") == "aggregator:0"
    accepted, _ = api.find(FEDERATIONS, "heart")["status"]["conditions"]
    assert (accepted["reason"], "job risk" in accepted["message"]) == ("OtherRelease", True)

    put_job(api, HELD.model_copy(update={"warnings": None}))
    assert await image_after_passes(api, "aggregator:1") == "aggregator:1"


async def test_a_held_hub_that_has_lost_its_pod_gets_one_only_from_its_own_release(api):
    put_job(api, HELD)
    api.remove(PODS, "heart-hub")
    assert await image_after_passes(api, "aggregator:1") is None
    assert await image_after_passes(api, "aggregator:0") == "aggregator:0"


async def test_a_held_job_of_another_federation_does_not_hold_the_hub(api):
    put_job(api, HELD, federation="lung")
    assert await image_after_passes(api, "aggregator:1") == "aggregator:1"


async def test_only_a_paused_job_without_a_resource_is_ended_at_the_hub(api, monkeypatch):
    common = {"tag": "-", "name": "risk", "announced_at": EPOCH, "analysis": digest_of(1), "keys": digest_of(2)}
    states = {"present": "Paused", "gone": "Paused", "expired": "Complete"}
    jobs = tuple(JobView(uid=uid, state=state, **common) for uid, state in states.items())
    deleted = []

    async def answer(_session, _access, method, path, **_):
        if method == "DELETE":
            deleted.append(path)
        return view("north", "south").model_copy(update={"jobs": jobs}).model_dump_json(by_alias=True)

    monkeypatch.setattr(hub_keeper, "call_peer", answer)
    monkeypatch.setattr(Hubs, "access", lambda *_: HubAccess(url="https://localhost", token="t" * 32))
    put_job(api, FederatedJobStatus())
    kept = keeper(api, "aggregator:0")
    await kept.reconcile()
    await kept.reconcile()
    assert deleted == ["/v1/jobs/gone"]
