"""No training starts without a durable charge, and none exceeds a budget."""

import errno
import os
import subprocess
import sys
from collections import Counter

import numpy as np
import pytest

from fedjob_client._differential import dense
from fedjob_client._differential.budget import best_order
from fedjob_client._differential.errors import BudgetSpentError, LedgerError
from fedjob_client._differential.ledger import FOLDER, data_ledger, job_ledger
from fedjob_client._differential.records import proof_of
from fedjob_client.errors import TrainerError, public_message
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy import accountant
from tests.support.repository import ROOT
from tests.unit.client.differential.jobs import a_site, joined, privacy, private_config, started, train_once

FULL = {"batchSize": 5000}
"""One step with all examples."""


def after(trainings):
    return accountant.spent(1.0, 2, trainings, 1e-5)


def restart():
    job_ledger.cache_clear()
    data_ledger.cache_clear()


def file_of(state):
    return state / FOLDER / "job-job-1.log"


def test_the_budget_of_a_job_holds_across_restarts(tmp_path):
    config, told = private_config(privacy=privacy(maxEpsilon=after(3) + 0.01)), []
    for number in range(3):
        restart()
        spending = train_once(started(config, tmp_path, is_new=number < 2), **FULL).report.spending
        told.append((spending.epsilon, spending.is_exhausted))
    assert told == [(after(1), False), (after(2), False), (after(3), True)]
    before = file_of(tmp_path).read_bytes()
    with pytest.raises(BudgetSpentError) as refused:
        train_once(started(config, tmp_path), **FULL)
    assert refused.value.reason is Reason.PRIVACY_BUDGET_SPENT
    assert "maxEpsilon" in public_message(refused.value)
    assert file_of(tmp_path).read_bytes() == before


def test_clients_that_share_a_directory_have_their_own_budgets(tmp_path):
    jobs = [started(private_config(index=index), tmp_path) for index in (0, 1)]
    told = [train_once(jobs[index], **FULL).report.spending.epsilon for index in (0, 0, 1)]
    assert told == [after(1), after(2), after(1)]


def test_trainings_with_other_batches_add_up(tmp_path):
    job = started(private_config(), tmp_path)
    train_once(job, **FULL)
    total = [a + 3 * b for a, b in zip(accountant.rdp(1, 2), accountant.rdp(500 / 1437, 2), strict=True)]
    assert train_once(job, batchSize=500).report.spending.epsilon == pytest.approx(accountant.epsilon(total, 1e-5))


def test_a_training_that_crashes_has_been_paid_for(tmp_path, monkeypatch):
    job = started(private_config(), tmp_path)
    with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):  # noqa: PT012 - the patch has to end
        patch.setattr(dense, "clipped_sum", lambda *_: 1 / 0)
        train_once(job, **FULL)
    restart()
    assert train_once(job, **FULL).report.spending.epsilon == after(2)


def test_invalid_settings_cost_nothing(tmp_path):
    job = started(private_config(), tmp_path)
    with pytest.raises(TrainerError, match="optimizer"):
        train_once(job, optimizer={"name": "Unknown"})
    assert train_once(job, **FULL).report.spending.epsilon == after(1)


def test_a_client_without_examples_spends_nothing(tmp_path):
    empty, one = {"x_train": np.zeros((0, 3)), "y_train": np.zeros(0)}, {"x_test": np.ones((1, 3)), "y_test": [1.0]}
    np.savez(tmp_path / "empty.npz", **empty, **one)
    config = private_config(model={"name": "linear"}, data={"name": "npz", "path": str(tmp_path / "empty.npz")})
    update = train_once(started(config, tmp_path))
    assert (update.examples, update.report.spending.epsilon, update.report.spending.is_exhausted) == (0, 0, False)


def test_a_full_disk_refuses_the_training_and_leaves_a_usable_ledger(tmp_path, monkeypatch):
    def full(_descriptor):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    job = started(private_config(), tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", full)
        patch.setattr(dense, "clipped_sum", lambda *_: pytest.fail("an example was used"))
        with pytest.raises(LedgerError, match="cannot be written: No space left"):
            train_once(job, **FULL)
    restart()
    assert train_once(job, **FULL).report.spending.epsilon == after(1)


DAMAGES = {
    "empty": lambda _: b"",
    "cut": lambda lines: b"".join(lines)[:-9],
    "without its last newline": lambda lines: b"".join(lines)[:-1],
    "edited": lambda lines: b"".join(lines).replace(b'"client":0', b'"client":1', 1),
    "without a line": lambda lines: lines[0] + lines[2],
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_damaged_ledger_refuses_and_is_not_replaced(tmp_path, damage):
    job = started(private_config(), tmp_path)
    for _ in range(2):
        train_once(job, **FULL)
    file_of(tmp_path).write_bytes(DAMAGES[damage](file_of(tmp_path).read_bytes().splitlines(keepends=True)))
    with pytest.raises(LedgerError, match="lost or changed lines"):
        train_once(job, **FULL)
    restart()
    with pytest.raises(LedgerError, match="is damaged in line"):
        started(private_config(), tmp_path)


def test_a_missing_ledger_refuses(tmp_path):
    with pytest.raises(LedgerError, match="--state-dir"):
        started(private_config(), None)
    with pytest.raises(LedgerError, match="is missing"):
        started(private_config(), tmp_path, is_new=False)
    job = started(private_config(), tmp_path)
    file_of(tmp_path).unlink()
    with pytest.raises(LedgerError, match="is missing"):
        train_once(job)


def at_order_5(trainings):
    return accountant.epsilon_at(5, trainings * 5 / 8, 1e-5)


def test_the_budget_of_a_site_counts_all_jobs_at_its_order(tmp_path):
    site = a_site(tmp_path, epsilon=at_order_5(2) + 0.01)
    with pytest.raises(LedgerError, match="fedjob-client ledger create patients"):
        joined(site, tmp_path)
    data_ledger(tmp_path, "patients").create(5)
    updates = [train_once(joined(site, tmp_path, job_uid=uid), **FULL) for uid in ("first", "second")]
    assert [each.report.spending.is_exhausted for each in updates] == [False, True]
    assert proof_of(updates[1]) == pytest.approx(
        {"unit": "Record", "epsilon": after(1), "delta": 1e-5, "site_epsilon": at_order_5(2), "site_delta": 1e-5}
    )
    with pytest.raises(BudgetSpentError, match=r"^require\.recordPrivacy: \D+$"):
        train_once(joined(site, tmp_path, job_uid="third"), **FULL)


@pytest.mark.parametrize("epsilon", [0.5, 4, 20])
def test_the_default_order_loses_no_step_of_full_batches(epsilon):
    order = best_order(epsilon, 1e-5)
    steps = accountant.trainings_within(1.0, 50, 1, 1e-5, epsilon)
    assert accountant.epsilon_at(order, steps * order / (2 * 50**2), 1e-5) <= epsilon


SPENDER = """
import sys
from pathlib import Path
from fedjob_client._differential.errors import BudgetSpentError
from tests.unit.client.differential.jobs import a_site, joined, privacy, train_once

state, uid = Path(sys.argv[1]), sys.argv[2]
(state / uid).mkdir()
job = joined(a_site(state / uid, epsilon=float(sys.argv[3])), state, job_uid=uid, privacy=privacy(maxEpsilon=1e6))
print(flush=True)
sys.stdin.read()
try:
    while True:
        train_once(job, batchSize=5000)
        print(uid)
except BudgetSpentError:
    pass
"""


@pytest.mark.slow
def test_concurrent_jobs_share_the_budget_of_a_site_exactly(tmp_path):
    ledger = data_ledger(tmp_path, "patients")
    ledger.create(5)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "cwd": ROOT}
    arguments = ([sys.executable, "-c", SPENDER, tmp_path, uid, str(at_order_5(100) + 0.01)] for uid in "abc")
    processes = [subprocess.Popen(each, **pipes) for each in arguments]
    for process in processes:
        process.stdout.readline()
    for process in processes:
        process.stdin.close()
    trained = Counter()
    for process in processes:
        with process:
            trained.update(process.stdout.read().split())
    with ledger.locked():
        assert {job: steps.total() for job, steps in ledger.by_job.items()} == trained
    assert (trained.total(), [process.returncode for process in processes]) == (100, [0, 0, 0])
