import os
from unittest import mock

import pytest

from fedjob_client._tasks.transfer.aggregator import open_session
from fedjob_workloads._tables.cohort import changes
from fedjob_workloads._tables.cohort.program import outcome_json
from tests.unit.workloads.tables.project.sites import Sites


@pytest.fixture
async def sites(tmp_path, monkeypatch):
    monkeypatch.setattr(changes, "_run_child", outcome_json)  # the same work, without a new interpreter
    with mock.patch.dict(os.environ):
        async with open_session(None) as session:
            sites = Sites(tmp_path, session)
            yield sites
            for job in sites.jobs:
                await job.close()
