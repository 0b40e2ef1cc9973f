"""Processes that begin at the same moment in one state folder."""

import json
import multiprocessing
from concurrent.futures import ProcessPoolExecutor

import pytest

from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client.errors import RefusedError
from fedjob_client.program.registration import kept_secret
from fedjob_client.program.service import load_job
from fedjob_client.secure.job import site_identity
from fedjob_client.settings import Settings
from fedjob_client.site import AuditLog, Entry, permitted, read_site
from fedjob_protocol.process import utc_now
from tests.unit.client.site.strict_member import Member, study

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
        AuditLog(folder / "audit.jsonl").write(Entry(at=utc_now(), server="x" * 100_000, job="job", task="other"))
    try:
        load_job(config, settings)
    except RefusedError as error:
        return secrets, str(error).partition(":")[0]
    return secrets, "accepted"


@pytest.mark.slow
def test_they_share_secrets_audit_log_and_the_history_of_rows(tmp_path):
    Member(tmp_path)
    context = multiprocessing.get_context("spawn")
    with context.Manager() as manager, ProcessPoolExecutor(PROCESSES, context) as pool:
        barrier = manager.Barrier(PROCESSES)
        running = [pool.submit(_begin, tmp_path, barrier, number) for number in range(PROCESSES)]
        (first, second), answers = zip(*(each.result() for each in running), strict=True)
    assert first == second
    assert sorted(answers) == ["accepted", "statistics.allowSimilarRows"]
    assert len([*map(json.loads, (tmp_path / "audit.jsonl").read_text().splitlines())]) == PROCESSES * FOLDERS
