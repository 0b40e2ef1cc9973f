"""The API server's rules for `clientsPerPod`."""

import pytest

from tests.api.test_crd_changes import Job, fields
from tests.api.test_crd_rules import contradicting_fields, refused_fields

FIELD = "spec.clientGroups[0].clientsPerPod"


def with_group(clients_per_pod, **group):
    given = {} if clients_per_pod is None else {"clientsPerPod": clients_per_pod}
    return {"suspend": True, "clientGroups": [{"name": "a", **group, **given}]}


@pytest.mark.parametrize(("group", "refused"), [({"replicas": 4}, set()), ({"external": {}}, {FIELD})])
def test_members_have_no_hosts(api_server, group, refused):
    spec = with_group(7, **group)
    assert refused_fields(api_server, spec) == contradicting_fields(spec) == refused


def test_a_pod_has_at_least_one_client(api_server):
    assert refused_fields(api_server, with_group(0, replicas=4)) == {FIELD}


@pytest.mark.parametrize(("old", "new"), [(None, 2), (2, None), (2, 3)])
def test_it_is_fixed_even_while_the_job_is_suspended(api_server, old, new):
    job = Job(api_server, **with_group(old, replicas=4))
    job.replace(**with_group(old, replicas=3)).ok()
    answer = job.replace(**with_group(new, replicas=4))
    assert fields(answer) == {"spec.clientGroups"}
    assert "clientsPerPod of a group cannot be changed" in answer.message
