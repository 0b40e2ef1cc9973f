"""The pod that writes a job's results."""

import json

import pytest

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.scheduling.pods import QUEUE_LABEL
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from tests.support.builders import a_job

WRITER = CreatePod(role=PodRole.RESULTS, index=0, ordinal=1, aggregator_url="https://aggregator-0@127.0.0.1:9000")


def job_with(**results):
    spec = {"objectStore": {"secretRef": {"name": "for-data"}}, "privacy": {"tls": True}}
    spec["code"] = {"git": {"url": "https://example.org/code", "commit": "0" * 40}}
    return (
        a_job()
        .clients(2, gpus=1, trainer="own:Own")
        .having(results={"url": "s3://bucket", **results}, **spec)
        .accepted()
        .build()
    )


def test_only_the_writer_gets_the_secret_and_it_can_only_read_the_job():
    job = job_with(secretName="for-results")
    spec = build_pod(job, WRITER, JobSettings())["spec"]
    (container,) = spec["containers"]
    references = [item.get("valueFrom", {}).get("secretKeyRef") for item in container["env"]]
    assert container["envFrom"] == [{"secretRef": {"name": "for-results"}}]
    assert {reference["name"] for reference in references if reference} == {"job-0000-uid-reader"}
    assert spec["automountServiceAccountToken"] is False
    for role in set(PodRole) - {PodRole.RESULTS}:
        assert "for-results" not in json.dumps(build_pod(job, CreatePod(role=role, index=0, ordinal=0), JobSettings()))


def test_the_writer_has_no_gpu_and_is_in_no_queue():
    job = job_with()
    job = job.model_copy(update={"metadata": job.metadata.model_copy(update={"labels": {QUEUE_LABEL: "team"}})})
    pod = build_pod(job, WRITER, JobSettings())
    assert "kueue" not in json.dumps(pod["metadata"])
    assert pod["spec"]["containers"][0]["resources"] == {}


def test_the_template_is_bound_by_the_rules_of_the_administrator():
    settings = JobSettings(service_accounts=frozenset({"writer"}))
    allowed = job_with(template={"spec": {"serviceAccountName": "writer"}})
    assert build_pod(allowed, WRITER, settings)["spec"]["serviceAccountName"] == "writer"
    for spec in ({"serviceAccountName": "other"}, {"volumes": [{"name": "node", "hostPath": {"path": "/data"}}]}):
        with pytest.raises(ValueError, match="is not allowed"):
            build_pod(job_with(template={"spec": spec}), WRITER, settings)
