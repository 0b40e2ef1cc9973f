"""Pods and warnings of jobs with a pretrained model."""

from types import SimpleNamespace

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.status_sites import SurveyStatus
from fedjob_operator._build.pods import build_pod, server_deployment
from fedjob_operator._core.lifecycle.acceptance import as_accepted
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.context import Platform
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.state.workload import status_rules_of
from tests.unit.operator.build.test_pods import a_job, container_of
from tests.unit.operator.build.test_serving import SERVING

GROUP = {"name": "a", "replicas": 1}
OWN = [GROUP | {"trainer": "own:Trainer"}]


def accepted(groups=(GROUP,), **spec):
    model = {"name": "text-classifier", "parameters": {"base": "a/b"}}
    job = a_job(model=model, data={"name": "texts", "path": "/texts.csv"}, clientGroups=list(groups), **spec)
    platform = Platform(jobs=JobSettings(client_torch={"image": "torch"}), images=Images(client="plain"))
    return as_accepted(job.model_copy(update={"status": FederatedJobStatus()}), platform)


def needs(job, resources):
    """Return image, memory and size of the home volume of a client, the evaluator and a server."""
    settings = JobSettings(client={"image": "plain", "resources": resources})
    pods = [
        build_pod(job, CreatePod(role=role, index=0, ordinal=0), settings)
        for role in (PodRole.CLIENT, PodRole.EVALUATOR)
    ]
    pods.append(server_deployment(job, SERVING, settings)["spec"]["template"])
    return {
        (
            container_of(pod)["image"],
            container_of(pod)["resources"].get("requests", {}).get("memory"),
            next(each["emptyDir"]["sizeLimit"] for each in pod["spec"]["volumes"] if each["name"] == "home"),
        )
        for pod in pods
    }


@pytest.mark.parametrize(
    ("resources", "memory"),
    [
        ({"requests": {"memory": "128Mi"}}, "1Gi"),
        ({"requests": {"memory": "4G"}}, "4G"),
        ({"requests": {"memory": "128Mi"}, "limits": {"memory": "900Mi"}}, "128Mi"),
        ({}, None),
    ],
)
def test_all_pods_get_the_pytorch_image_and_room(resources, memory):
    assert needs(accepted(), resources) == {("torch", memory, "32Gi")}


def test_an_own_trainer_with_the_same_name_of_its_model_keeps_its_pods():
    assert needs(accepted(OWN), {"requests": {"memory": "128Mi"}}) == {("plain", "128Mi", "1Gi")}


def warnings(job, truncated=0.0):
    contributors = [SimpleNamespace(metrics={"truncated": truncated})]
    return dict(status_rules_of(job.spec).round_warnings(job, SimpleNamespace(metrics=None, contributors=contributors)))


def test_cut_texts_are_told_only_for_the_built_in_model():
    assert "up to 12.5% of a client's texts" in warnings(accepted(), truncated=0.125)["TextsTruncated"]
    assert warnings(accepted(OWN), truncated=0.125) == {}


@pytest.mark.parametrize(
    ("number", "loss", "accuracy", "warns"),
    [(8, 1.45, 0.39, True), (7, 1.45, 0.39, False), (8, 1.2, 0.39, False), (8, 2.0, 0.7, False)],
    ids=["guesses", "may still learn", "has a low loss", "is overconfident"],
)
def test_a_classifier_that_ends_up_guessing_is_named(number, loss, accuracy, warns):
    job = accepted(rounds=8)
    job = job.model_copy(update={"status": job.status.model_copy(update={"survey": SurveyStatus(classes=4)})})
    record = SimpleNamespace(round=number, model_bytes=1, metrics={"loss": loss, "accuracy": accuracy}, contributors=[])
    assert ("NothingLearned" in dict(status_rules_of(job.spec).round_warnings(job, record))) == warns
