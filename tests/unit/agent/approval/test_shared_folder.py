"""Processes that begin at the same moment in one state folder."""

import json
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

from fedjob_agent._member.registration import kept_secret
from fedjob_agent._policy.policy_file import read_site
from fedjob_agent._state.audit import Entry, append_entry
from fedjob_client._differential.budget import Budget, site_epsilon
from fedjob_client._differential.errors import BudgetSpentError
from fedjob_client._differential.ledger import Step, data_ledger
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.records import DemandingConfig
from fedjob_client._program.service import load_job
from fedjob_client._secure.job import site_identity
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._privacy.settings import Differential
from fedjob_protocol._runtime.process import utc_now
from tests.unit.client.builders import a_config
from tests.unit.client.policy.strict_member import Member, study

pytestmark = pytest.mark.slow

PROCESSES, FOLDERS = 2, 30


def _begin(folder, barrier, number):
    site, secrets = read_site(folder / "site.yaml"), []
    config = permitted(site, study("ill ~ arm", subset=f"age >= {40 + number}"))  # four rows apart
    for state in (folder / str(at) for at in range(FOLDERS)):
        settings = Settings(site=site, server_urls=("http://127.0.0.1",), state_dir=state)
        tracker = ProvenanceTracker(config, config.data, settings)
        barrier.wait(120)
        identity = kept_secret(state)
        tracker.settle()
        secrets.append((identity, tracker.told.data_fingerprint, site_identity(state).public))
        append_entry(folder / "audit.jsonl", Entry(at=utc_now(), server="x" * 100_000, job="job", task="other"))
    try:
        load_job(config, settings)
    except RefusedError as error:
        return secrets, str(error).partition(":")[0]
    return secrets, "accepted"


def _spend(folder, barrier, number):
    demand = {"data": "patients", "rule": {"epsilon": 4}}
    config = DemandingConfig(**dict(a_config(job_uid=f"job-{number}")), record_demand=demand)
    budget, trainings = Budget(config, Differential(unit="Record", noise_multiplier=2, max_epsilon=9), folder), 0
    budget.open(may_create=True)
    barrier.wait(120)
    with suppress(BudgetSpentError):
        while budget.charge(trainings, 0.1, 5):
            trainings += 1
    return trainings


@pytest.fixture(scope="module")
def together():
    context = multiprocessing.get_context("spawn")
    with context.Manager() as manager, ProcessPoolExecutor(PROCESSES, context) as pool:
        barrier = manager.Barrier(PROCESSES)
        yield lambda work, folder: pool.map(partial(work, folder, barrier), range(PROCESSES))


def test_they_spend_one_budget(tmp_path, together):
    (ledger := data_ledger(tmp_path, "patients")).create(6)
    trainings, step = sum(together(_spend, tmp_path)), Step(0.1, 2)
    with ledger.locked():
        assert sum(job[step] for job in ledger.by_job.values()) == 5 * trainings > 0
        assert site_epsilon(ledger, 1e-5) <= 4 < site_epsilon(ledger, 1e-5, {step: 5})


def test_they_share_secrets_audit_log_and_the_history_of_rows(tmp_path, together):
    Member(tmp_path)
    (first, second), answers = zip(*together(_begin, tmp_path), strict=True)
    assert first == second
    assert sorted(answers) == ["accepted", "statistics.allowSimilarRows"]
    assert len([*map(json.loads, (tmp_path / "audit.jsonl").read_text().splitlines())]) == PROCESSES * FOLDERS
