"""An approval ends with its job, and the results of a job stay as they are."""

import json
import sqlite3
from contextlib import closing

import pytest

from fedjob_agent._approval.desk import Desk
from fedjob_agent._approval.records import RECORD_FILE
from fedjob_agent._hub.results import RECEIPT, fetch_results
from fedjob_agent._models.received import received_by_agent
from fedjob_agent._running.jobs import SiteJobs
from fedjob_agent._running.migration import migrate
from fedjob_client._policy.mandate import state_name
from fedjob_client.errors import DataError, RefusedError
from fedjob_workloads._tables.strict.studies import FILE as HISTORY_FILE
from tests.unit.agent.approval.hospital import COLUMNS, a_study, an_analysis
from tests.unit.agent.test_results import Hub
from tests.unit.client.policy.strict_member import ACCEPTED, Member, training

ASKS_AGAIN = "AwaitingApproval: the job has ended at this site before, and its approval with it"


async def complete(site, analysis, model):
    hub = Hub({"model.safetensors": model})
    site.announce(analysis, state="Complete", files=hub.notice.files)
    for notice, target in SiteJobs(site.folder, Desk(site.folder)).review([site.notice], site.policy).uncollected:
        await fetch_results(notice, target, hub.download, 100)


async def run(site, analysis, model):
    site.announce(analysis)
    assert site.approve() == "Approved"
    await complete(site, analysis, model)


def models(site):
    return [file.read_bytes() for file in sorted(site.path.glob("results/*/model.safetensors"))]


@pytest.mark.costly
@pytest.mark.parametrize("states", [["Complete"], ["Failed"], ["Complete", "Paused"]])
def test_a_job_that_is_back_needs_a_new_approval_of_each_analysis(site, states):
    for rounds in (4, 5):
        site.announce(an_analysis(rounds=rounds))
        site.approve()
    for state in states:
        site.announce(an_analysis(rounds=5), state=state)
    assert site.announce(an_analysis(rounds=5)) == ASKS_AGAIN
    assert site.announce(an_analysis(rounds=4)) == ASKS_AGAIN
    assert "5 -> 4" in site.show()
    assert site.approve() == "Approved"
    site.announce(an_analysis(rounds=4), state="Paused")
    assert site.announce(an_analysis(rounds=4)) == "Approved"


def test_a_notice_from_before_the_end_neither_starts_nor_reopens_a_job(site):
    site.edit(approval="Policy")
    site.announce(an_analysis())
    stale = site.notice
    site.announce(an_analysis(), state="Complete")
    assert Desk(site.folder).decide(stale, site.policy, site.folder.trust())[1] is None
    assert site.review.jobs()[0][0]["state"] == "Complete"


async def test_each_approved_run_has_its_own_results(site):
    await run(site, an_analysis(), b"first")
    await complete(site, an_analysis(), b"swapped")
    site.announce(an_analysis(rounds=9))
    await complete(site, an_analysis(rounds=9), b"not approved")
    assert models(site) == [b"first"]
    first = received_by_agent(site.folder, "risk").model_file
    assert first.read_bytes() == b"first"

    await run(site, an_analysis(), b"second")
    assert models(site) == [b"first", b"second"]
    assert received_by_agent(site.folder, "risk").model_file.read_bytes() == b"second"
    ((entry,), _) = site.review.jobs()
    assert (entry["earlierResults"], entry["results"]) == ([str(first.parent)], f"{first.parent}+2")


@pytest.mark.parametrize("state", ["Complete", "Active"])
async def test_a_record_of_0_3_0_loses_its_approval_also_if_the_job_was_back_already(site, state):
    await run(site, an_analysis(), b"first")
    file = site.folder.job_folder(site.notice.uid) / RECORD_FILE
    record = json.loads(file.read_text())
    del record["expired"], record["earlierRuns"]
    record["notice"]["state"] = state
    file.write_text(json.dumps(record))
    site.folder.amend(format=1)
    migrate(site.folder)
    assert site.folder.enrolment().format == 2
    assert site.announce(an_analysis()) == ASKS_AGAIN


def test_a_guessed_encoding_enters_the_policy_and_approvals_stay(site):
    member = Member(site.path, entry={"offer": COLUMNS}, trainers=["builtin:logistic"])
    rows = site.path / "rows.csv"
    rows.write_bytes(rows.read_bytes().replace(b"drug", "Süd".encode("cp1252")))
    site.announce(an_analysis())
    assert site.approve() == "Approved"
    assert member.answer(training(label="ill")).startswith("hidden: ")
    site.folder.amend(format=1)
    migrate(site.folder)
    member.site = site.folder.policy()
    assert member.site.data["patients"].model_extra == {"encoding": "cp1252"}
    site.policy = member.site.model_copy(update={"approval": site.policy.approval})
    assert site.answer() == "Approved"
    assert member.join(training(label="ill")).table.site.train.table.columns["arm"].spellings == ("placebo", "Süd")


@pytest.mark.parametrize("has_run", [True, False])
def test_the_studies_of_a_release_without_a_ledger_enter_it(site, has_run):
    member = Member(site.path, entry={"offer": COLUMNS}, trainers=["builtin:linear"])
    member.state = site.path
    assert member.answer("age ~ 1", subset="weight > 90") == ACCEPTED
    with closing(sqlite3.connect(site.path / HISTORY_FILE)) as database:
        database.execute("DROP TABLE studies")
    site.edit(trainers=["builtin:linear"])
    for number, subset in enumerate([{}, {"subset": "weight > 77.77"}]):
        analysis = a_study("age ~ 1", study=subset, job_uid=f"job-{number}")
        site.announce(analysis)
        assert site.approve() == "Approved"
        if has_run:
            (site.folder.job_folder(f"job-{number}") / f"tasks-{analysis.digest[-32:]}").touch()
    migrate(site.folder)
    answer = member.answer("age ~ 1", subset="weight < 77.77")
    assert "together with earlier studies" in answer if has_run else answer == ACCEPTED


async def test_an_earlier_model_keeps_its_personal_layers(site):
    analysis = an_analysis(model={"name": "logistic", "exclude": ["b"]})
    layers = site.path / state_name(analysis.config) / "client-0/5.safetensors"
    layers.parent.mkdir(parents=True)
    layers.write_bytes(b"first")
    await run(site, analysis, b"first")
    site.announce(analysis)
    layers.write_bytes(b"second")
    assert (received_by_agent(site.folder, "risk").state / "client-0/5.safetensors").read_bytes() == b"first"


async def test_a_model_that_has_changed_since_its_receipt_is_not_used(site):
    await run(site, an_analysis(), b"first")
    received_by_agent(site.folder, "risk").model_file.write_bytes(b"firsT")
    with pytest.raises(DataError, match="is damaged"):
        received_by_agent(site.folder, "risk")


async def test_a_file_without_a_receipt_is_kept(site):
    await run(site, an_analysis(), b"first")
    (site.folder.results_folder(site.notice) / RECEIPT).unlink()
    with pytest.raises(RefusedError, match="never overwritten"):
        await complete(site, an_analysis(), b"other")
    await complete(site, an_analysis(), b"first")
    assert models(site) == [b"first"]
    assert site.review.jobs()[0][0]["results"]
