"""Jobs of a release with another protocol move to today's images, or are held without a change."""

import json
from dataclasses import replace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status import JobWarning
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.status_rounds import SecureSum
from fedjob_operator._api.types import ConditionType, Phase
from fedjob_operator._build.access import pod_secret, pod_secret_name
from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.lifecycle.upgrade import step_before_upgrade
from fedjob_operator._core.state.actions import CreatePod, DeletePod
from fedjob_operator._core.state.conditions import finish, set_condition
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import PROTOCOL_VERSION
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE, TLS_POD_VARIABLE
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol.config import CONFIG_VARIABLE
from tests.support.builders import CLUSTER, EPOCH, a_job, decided, digest_of, of_type, seen, settled
from tests.unit.operator.build.test_code_steps import containers, variables
from tests.unit.operator.build.test_tls import from_secret

OLD = Images(client="client:0", aggregator="aggregator:0")
PODS = seen().aggregator(committed=1).ready(0, 1, 2)
NO_PODS = seen().checked()
MASKED = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}
SEALED = SecureSum(purpose=Purpose.UPDATE, round=2, clients=(0, 1, 2), seal=digest_of("seal"))
NOT_KEPT = (JobWarning(reason="StateNotKept", round=1, message="the state has no lasting volume"),)
NOISE = {"privacy": {"differential": {"unit": "Client", "noiseMultiplier": 1.0, "maxEpsilon": 8.0, "clipNorm": 1.0}}}


def old(number=2, group=None, **spec):
    job = a_job().rounds(4).clients(3, **group or {}).having(**spec)
    return job.in_round(number, 0, 1, 2).with_status(images=OLD)


OWN_CODE = {"trainer": "own:Trainer"}
MOVABLE = {
    "plain": old(),
    "masked between seals": old(**MASKED),
    "own code that announced no state": old(group=OWN_CODE),
    "own code with claims in round 1": old(1, OWN_CODE, clientState={}),
    "stateless code in round 1": old(1, OWN_CODE | {"stateless": True}),
}
HELD = {
    "sealed": (old(**MASKED).with_status(secure_sum=SEALED), "let this round end"),
    "state in the pod": (old(group=OWN_CODE).with_status(warnings=NOT_KEPT), "let the job finish"),
    "own code in round 1": (old(1, OWN_CODE), "let the job finish"),
    "own code under noise": (old(group=OWN_CODE, **NOISE), "let the job finish"),
    "own image": (old(group={"image": "mine:1"}), "set the new image"),
}


@pytest.mark.parametrize("job", MOVABLE.values(), ids=MOVABLE)
def test_the_old_pods_end_before_any_new_one_begins(job):
    first = decided(job, PODS, platform=CLUSTER)
    assert len(first.actions) == len(of_type(first, DeletePod)) == 4
    assert first.status.images == OLD

    moved, last = settled(job, NO_PODS, platform=CLUSTER)

    images = moved.status.images
    assert (images.client, images.aggregator, images.protocol) == ("client:1", "aggregator:1", PROTOCOL_VERSION)
    assert images.earlier == ("aggregator:0", "client:0")
    assert moved.status.model == job.status.model
    assert len(of_type(last, CreatePod)) == 4


@pytest.mark.parametrize(("job", "step"), HELD.values(), ids=HELD)
def test_a_job_that_would_lose_something_keeps_its_pods_and_its_round(job, step):
    held, last = settled(job, PODS, platform=CLUSTER)

    assert not last.actions
    assert held.status.reason == Reason.OTHER_RELEASE
    assert step in held.status.message
    assert (held.status.images, held.status.current_round) == (OLD, job.status.current_round)
    assert step_before_upgrade(job.build())


def test_a_job_with_its_own_image_moves_once_it_is_suspended():
    job = old(group={"image": "mine:1"}).edited(suspend=True)
    assert len(of_type(decided(job, PODS, platform=CLUSTER), DeletePod)) == 4

    moved, _ = settled(job, NO_PODS, platform=CLUSTER)

    assert (moved.status.phase, moved.status.images.protocol) == (Phase.SUSPENDED, PROTOCOL_VERSION)


def test_a_suspension_releases_the_pods_of_a_sealed_sum_but_does_not_move_it():
    job = old(**MASKED).with_status(secure_sum=SEALED).edited(suspend=True)
    assert len(of_type(decided(job, PODS, platform=CLUSTER), DeletePod)) == 4
    assert settled(job, NO_PODS, platform=CLUSTER)[0].status.images == OLD


def test_a_job_that_would_be_refused_today_fails_with_that_refusal_and_keeps_its_model():
    job = old(data={"name": "digits"})
    assert "partition" in step_before_upgrade(job.build())

    failed, _ = settled(job, NO_PODS, platform=CLUSTER)

    assert (failed.status.phase, failed.status.reason) == (Phase.FAILED, Reason.INVALID_SPEC)
    assert "partition" in failed.status.message
    assert failed.status.model == job.status.model


def test_a_complete_job_stays_complete_whatever_would_hold_a_running_one():
    job = old(group=OWN_CODE, data={"name": "digits"}).with_status(warnings=NOT_KEPT, current_round=None)
    status = finish(job.status, failed=False, reason=Reason.ROUNDS_COMPLETED, message="done", now=EPOCH)

    moved, _ = settled(job.build().model_copy(update={"status": status}), NO_PODS, platform=CLUSTER)

    assert moved.status.holds(ConditionType.COMPLETE)
    assert moved.status.images.aggregator == "aggregator:1"


def test_only_a_masked_job_needs_a_step_although_it_could_move_now():
    steps = {name: step_before_upgrade(job.build()) for name, job in MOVABLE.items()}
    assert [name for name, step in steps.items() if step] == ["masked between seals"]
    assert step_before_upgrade(old(**MASKED, suspend=True).build()) is None


def test_external_clients_without_tls_are_named_before_the_upgrade():
    groups = [{"name": "outside", "external": {"minClients": 3}}]
    assert "ca.crt" in step_before_upgrade(old(clientGroups=groups).build())
    assert step_before_upgrade(old(clientGroups=groups, privacy={"tls": True}).build()) is None


@pytest.mark.parametrize(
    "job",
    [
        old(1, OWN_CODE),
        old(group=OWN_CODE, **NOISE),
        old(clientGroups=[{"name": "far", "external": {"minClients": 3}}]),
    ],
)
def test_a_job_of_protocol_2_has_claims_and_tls_and_needs_no_step(job):
    assert step_before_upgrade(job.build()) is not None
    assert step_before_upgrade(job.with_status(images=OLD.model_copy(update={"protocol": 2})).build()) is None


WITH_CUDA = replace(CLUSTER, jobs=JobSettings.model_validate({"gpu": {"image": "cuda:1"}}))
OLD_IMAGES = pytest.mark.parametrize(
    "images", [OLD, OLD.model_copy(update={"client_gpu": "cuda:0"})], ids=["plain", "jobs.gpu.enabled"]
)


def with_gpus(images, *, is_on_cpu, **group):
    job = old(group={"gpus": 1, **group}, model={"name": "softmax"}).with_status(images=images)
    reason, message = Reason.GPUS_USED, ""
    if is_on_cpu:
        reason, message = Reason.GPU_UNUSED, "requested a GPU but computing on the CPU: client 0: no driver"
    status = set_condition(job.status, ConditionType.GPUS_USED, reason, message, holds=not is_on_cpu, now=EPOCH)
    return job.with_status(conditions=status.conditions)


def moved_client(job, platform):
    moved, last = settled(job, NO_PODS, platform=platform)
    creation = next(action for action in of_type(last, CreatePod) if action.role is PodRole.CLIENT)
    return moved, build_pod(moved, creation, platform.jobs)


def image_and_device(job):
    client = containers(moved_client(job, WITH_CUDA)[1])["client"]
    return client["image"], json.loads(variables(client)[CONFIG_VARIABLE])["device"]


@OLD_IMAGES
def test_a_job_that_has_trained_on_gpus_goes_on_there(images):
    job = with_gpus(images, is_on_cpu=False)
    assert (step_before_upgrade(job.build()), image_and_device(job)) == (None, ("cuda:1", "GPU"))


@OLD_IMAGES
@pytest.mark.parametrize("suspend", [False, True])
def test_a_job_that_has_trained_on_the_cpu_beside_its_gpus_is_held_until_it_names_its_device(images, suspend):
    job = with_gpus(images, is_on_cpu=True).edited(suspend=suspend)
    held, last = settled(job, NO_PODS, platform=WITH_CUDA)
    assert (held.status.reason, held.status.images, last.actions) == (Reason.OTHER_RELEASE, images, ())
    assert "device: CPU" in held.status.message
    assert "device: CPU" in step_before_upgrade(job.build())


@OLD_IMAGES
@pytest.mark.parametrize(("device", "image"), [("CPU", "client:1"), ("GPU", "cuda:1")])
def test_a_job_that_names_its_device_moves_to_that(images, device, image):
    assert image_and_device(with_gpus(images, is_on_cpu=True, device=device)) == (image, device)


@pytest.mark.parametrize("spec", [{}, {"privacy": {"tls": True}}, {"privacy": {"tls": False}}])
def test_a_job_moves_to_pods_with_tls_and_new_secrets(spec):
    job = old(**spec).with_status(key_id="0a1b2c3d").build()
    moved, pod = moved_client(job, replace(CLUSTER, key_id="0a1b2c3d-tls"))
    assert pod_secret_name(moved, "client", 0) != pod_secret_name(job, "client", 0)
    given = from_secret(pod, pod_secret(moved, "k", "client", 0))
    authority = Authority("k")
    assert moved.status.images.protocol == PROTOCOL_VERSION
    assert given[TLS_AUTHORITY_VARIABLE] == authority.certificate()
    assert given[TLS_POD_VARIABLE] == authority.issue("client", 0)
