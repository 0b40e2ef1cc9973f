"""The limit on pod shapes with other versions and settings of Kueue than those of tests/platforms."""

import pytest

from fedjob_operator._adapters.kube.kueue import FAST_ANNOTATION, SHAPE_ANNOTATION, shape_problem
from fedjob_operator._ports import CallError
from fedjob_protocol._kubernetes.errors import ApiRefusedError, ApiUnavailableError
from tests.unit.operator.adapters.kube.fake_api import FakeApi, absent
from tests.unit.operator.build.test_pods import SETTINGS
from tests.unit.operator.build.test_queues import queued


class WithKueue(FakeApi):
    def __init__(self, limit=8, version="v1beta2"):
        super().__init__()
        self.limit, self.version = limit, version

    async def read(self, path):
        if path != f"/openapi/v3/apis/kueue.x-k8s.io/{self.version}":
            raise absent()
        spec = {"properties": {"podSets": {"maxItems": self.limit}}}
        return {"components": {"schemas": {f"io.x-k8s.kueue.{self.version}.Workload": {"properties": {"spec": spec}}}}}


def shaped(count, annotations=None, **fields):
    def group(name):
        metadata = {"annotations": {SHAPE_ANNOTATION: name, **(annotations or {})}}
        return {"name": name, "replicas": 1, "template": {"metadata": metadata}}

    return queued(clientGroups=[group(f"g{number}") for number in range(count)], evaluation={"modes": []}, **fields)


@pytest.mark.parametrize(("limit", "version"), [(8, "v1beta1"), (10, "v1beta2"), (18, "v1beta2")])
async def test_the_limit_is_that_of_the_cluster(limit, version):
    api = WithKueue(limit, version)
    assert await shape_problem(api, shaped(limit), SETTINGS) is None
    assert f"at most {limit} " in await shape_problem(api, shaped(limit + 1), SETTINGS)


@pytest.mark.parametrize(
    "fields", [{"clientPods": "PerRound"}, {"labels": {}}, {"annotations": {FAST_ANNOTATION: "true"}}]
)
async def test_jobs_to_which_the_limit_does_not_apply_pass(fields):
    assert await shape_problem(WithKueue(), shaped(9, **fields), SETTINGS) is None


async def test_an_unknown_limit_or_shape_refuses_nothing():
    assert await shape_problem(WithKueue(version="v9"), shaped(9), SETTINGS) is None
    api = WithKueue()
    api.fail("dry-run", ApiRefusedError("exceeded quota", status=403, reason="Forbidden"))
    assert await shape_problem(api, shaped(9), SETTINGS) is None


async def test_an_unavailable_api_server_is_no_verdict():
    api = WithKueue()
    api.fail("dry-run", ApiUnavailableError("no answer"))
    with pytest.raises(CallError, match="no answer"):
        await shape_problem(api, shaped(9), SETTINGS)
