"""A host keeps the cache of each client from one round's queries to the next."""

import os
from unittest import mock

import pytest

from fedjob_client._host.clients import HostedClients
from fedjob_client.settings import Settings
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.survey.pooling import own_preparation
from tests.support.cohorts import cohort, write_table


@mock.patch.dict(os.environ)
@pytest.mark.parametrize("model", ["logistic", "trees"])
def test_each_client_finds_its_own_cache_again(model, tmp_path):
    data = {"name": "table", "path": str(write_table(tmp_path / "a.csv", cohort(0))), "parameters": {"label": "ill"}}
    algorithm = {"algorithm": {"name": "Boosting"}} if model == "trees" else {}
    config = ClientConfig(job_uid="j", job_name="j", name="a-0", hosts=2, model={"name": model}, data=data, **algorithm)
    host = HostedClients(config, Settings(state_dir=tmp_path))
    preparation = host.call(0, lambda job: own_preparation(job.trainer.summary(Question()), model))

    def remembered(value, job):
        return job.site_cache.values(preparation).setdefault("first", value)

    def call(index, value, step=None):
        return host.call(index, lambda job: remembered(value, job), step=step, preparation=preparation)

    assert [call(0, "a"), call(1, "b"), call(0, "c", (1, 0)), call(0, "d"), call(1, "e")] == ["a", "b", "a", "a", "b"]
