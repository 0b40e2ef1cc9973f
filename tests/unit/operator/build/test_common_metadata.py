"""The precedence of common labels and annotations, and the keys that are refused."""

import pytest

from fedjob_operator._api.federation_resource import Federation
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._build.common_metadata import ObjectMetadata
from fedjob_operator._build.hub import HubObjects, revision_of
from fedjob_operator._build.network import aggregator_service
from fedjob_operator._build.pods import server_deployment
from fedjob_operator._validation.rules import local_notes, unsupported_on_cluster
from tests.support.cluster.hubs import a_federation
from tests.unit.operator.build.test_code_and_stores import GROUP, pod
from tests.unit.operator.build.test_pods import a_job
from tests.unit.operator.build.test_serving import SERVING

REFUSED_KEYS = (
    "fedjob.dev/role",
    "fedjob.dev/federation",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/component",
    "kueue.x-k8s.io/queue-name",
    "container.apparmor.security.beta.kubernetes.io/client",
    "seccomp.security.alpha.kubernetes.io/pod",
    "cost centre",
    "/team",
    "a/b/c",
    "x" * 64,
)
both_sections = pytest.mark.parametrize("section", ["labels", "annotations"])


@both_sections
def test_a_template_comes_before_the_job_and_the_job_before_the_chart(section):
    settings = JobSettings(common_metadata={section: {"a": "chart", "b": "chart", "c": "chart"}})
    group = {**GROUP, "template": {"metadata": {section: {"c": "template"}}}}
    job = a_job(clientGroups=[group], commonMetadata={section: {"b": "job", "c": "job"}})
    found = ObjectMetadata.of_job(job, settings).added_to(pod(job))["metadata"][section]
    assert [found[key] for key in "abc"] == ["chart", "job", "template"]
    assert unsupported_on_cluster(job.spec) == []
    assert "spec.commonMetadata" in [note.path for note in local_notes(job)]


@both_sections
@pytest.mark.parametrize("key", REFUSED_KEYS)
def test_a_reserved_or_malformed_key_is_refused_and_never_applied(section, key):
    common = {section: {key: "unconfined"}}
    job = a_job(commonMetadata=common)
    (problem,) = unsupported_on_cluster(job.spec)
    assert problem.path == "spec.commonMetadata"
    assert key in problem.message
    for document in (pod(job), aggregator_service(job)):
        assert ObjectMetadata.of_job(job, JobSettings()).added_to(document) == document
    with pytest.raises(ValueError, match=key):
        JobSettings(common_metadata=common)


def test_model_servers_get_labels_but_their_selector_does_not():
    job = a_job(commonMetadata={"labels": {"team": "a"}})
    built = server_deployment(job, SERVING, JobSettings())
    spec = ObjectMetadata.of_job(job, JobSettings()).added_to(built)["spec"]
    assert spec["template"]["metadata"]["labels"]["team"] == "a"
    assert "team" not in spec["selector"]["matchLabels"]


def test_an_update_keeps_the_values_of_templates_and_of_others():
    common = ObjectMetadata({"labels": {"a": "new", "b": "new"}})
    existing = {"metadata": {"labels": {"a": "old", "b": "template", "c": "other"}}}
    renewed = common.renewed_in(existing, {"metadata": {"labels": {"b": "template"}}})
    assert renewed == {"metadata": {"labels": {"a": "new", "b": "template", "c": "other"}}}


def test_a_hub_is_replaced_only_for_metadata_that_change_it():
    def revision(common):
        federation = Federation.from_document(a_federation(commonMetadata=common))
        return revision_of(HubObjects(federation=federation, settings=JobSettings(), key="k", key_id="k").pod())

    assert revision(None) == revision({}) != revision({"labels": {"team": "a"}})
