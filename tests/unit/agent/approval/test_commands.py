"""The commands by which a person reads and decides on jobs."""

import json
import os
import subprocess
import sys
from datetime import UTC, datetime

import pytest

from fedjob_agent._approval.description import described
from fedjob_agent._approval.desk import Desk
from fedjob_agent._commands.program import main
from fedjob_agent._running.jobs import SiteJobs
from fedjob_protocol._policy.workload import policy_of
from tests.unit.agent.approval.hospital import (
    COLUMNS,
    SECURE,
    SITES,
    a_study,
    an_analysis,
    demand,
    labelled,
    variations,
)


@pytest.fixture
def typed(site, capsys):
    def run(*words):
        with pytest.raises(SystemExit) as ended:
            main([*map(str, words), "--state-dir", str(site.path)])
        return capsys.readouterr().out + (f"failed: {ended.value.code}" if ended.value.code else "")

    return run


@pytest.mark.slow
def test_show_explains_a_study_and_stores_nothing_about_the_rows(site, typed):
    site.edit(require=demand())
    site.list_keys(SITES, confirms=False)
    columns = [{"name": "age"}, {"name": "ill"}]
    site.announce(a_study("ill ~ age + strata(.site)", privacy=SECURE | {"columns": columns}))
    before, text = {*site.path.rglob("*")}, typed("show", "risk")
    for part in (
        "ill ~ age + strata(.site)",
        "Of only three sites",
        "Columns: age, ill\n",
        "north, south, lake",
        "model and the report",
        "Secure aggregation:",
    ):
        assert part in text
    assert "age: mean 49.5" in text
    assert {*site.path.rglob("*")} == before


@pytest.mark.slow
def test_only_the_person_learns_that_the_rows_would_refuse_a_job(site, typed):
    site.announce(a_study("ill ~ I(age > 68)"))
    assert "The site would refuse the job: statistics.allowSmallGroups" in typed("show", "risk")
    assert site.answer() == "AwaitingApproval"


@pytest.mark.slow
def test_show_tells_the_budget_that_a_job_would_spend(site, typed):
    noise = {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 9}
    privacy = {"differential": noise, "columns": [{"name": "age", "mean": 50, "scale": 10}]}
    site.announce(an_analysis(privacy=privacy, data=labelled(classes=2)))
    assert "in 5 of 5 rounds" in typed("show", "risk")


@pytest.mark.slow
def test_approve_takes_only_what_was_shown(site, typed):
    site.announce(first := a_study("ill ~ age"))
    assert f"You have approved this analysis: {first.digest}" in typed("approve", "risk")
    assert site.audit()[-1]["approved"] == first.digest
    site.announce(a_study("ill ~ weight", rounds=7))
    assert "changed since it was last shown" in typed("approve", "risk")
    assert 'formula: "ill ~ age" -> "ill ~ weight"\n  rounds: 5 -> 7' in typed("show", "risk")
    assert "never had this digest" in typed("approve", "risk", "--digest", first.digest)
    site.edit(entry={"offer": [*COLUMNS, "crp"]})
    assert "columns have changed" in typed("approve", "risk")
    assert site.answer().startswith("AwaitingApproval")
    typed("approve", "risk", "--digest", site.notice.analysis)
    assert site.answer() == "Approved"


def summary_in(text):
    return text.partition("\nIn short\n")[2].partition("\nWhat it computes\n")[0]


def test_show_begins_with_what_a_decision_needs(site):
    site.edit(require=demand())
    site.announce(a_study("ill ~ age + .site", privacy=SECURE | {"columns": [{"name": "age"}, {"name": "ill"}]}))
    summary = summary_in(site.show())
    for part in ("Who asks", "ill ~ age", "Columns: age, ill\n", "as totals", "Warning: With .site", "\nTo approve it"):
        assert part in summary


@pytest.mark.parametrize("subset", ["weight > 60", None])
def test_the_summary_says_what_a_subset_reveals_despite_the_masks(site, subset):
    site.edit(require=demand())
    privacy = SECURE | {"columns": [{"name": "age"}, {"name": "ill"}]}
    site.announce(a_study("ill ~ age", study={"subset": subset}, privacy=privacy))
    summary = summary_in(site.show())
    assert ("whom the subset excludes" in summary) == bool(subset)
    assert "exact number" not in summary


@pytest.mark.parametrize("privacy", [SECURE, None])
@pytest.mark.parametrize(
    ("study", "warning"),
    [
        ({"subset": "weight > 60"}, "exact number of complete rows with weight > 60."),
        ({"models": [{"name": "heavy", "subset": "weight > 60"}]}, "exact number of complete rows with weight > 60."),
        ({"models": [{"name": "crude", "formula": "ill ~ arm"}]}, "exact number of complete rows for each model"),
    ],
)
def test_a_study_warns_of_the_size_of_a_subset_only_without_masks(privacy, study, warning):
    job = a_study("ill ~ age", study=study, privacy=privacy).config
    assert any(warning in line for line in policy_of(job).risks(job)) == (privacy is None)


def test_a_study_warns_of_masked_sums_that_have_a_place_for_each_site():
    study, warning = {"by": "arm", "siteEstimates": True}, "this site's effect of arm shows despite the masks"
    job = a_study("ill ~ age + arm", study=study, privacy=SECURE).config
    assert any(warning in line for line in policy_of(job).risks(job))


@pytest.mark.costly
def test_a_closed_pipe_causes_no_traceback(site):
    site.announce(a_study("ill ~ age"))
    reader, writer = os.pipe()
    os.close(reader)
    words = [sys.executable, "-m", "fedjob_client", "jobs", "--state-dir", site.path]
    with os.fdopen(writer, "wb") as pipe:
        ended = subprocess.run(words, stdout=pipe, stderr=subprocess.PIPE, text=True, check=False)
    assert (ended.returncode, ended.stderr) == (1, "")


def test_the_summary_names_all_readers_and_the_audit_log_has_its_columns(site):
    site.announce(a_study("ill ~ age"))
    summary = summary_in(site.show())
    for part in ("Data: patients", "Columns: age, ill\n", "brings no code", "may show this site's own figures"):
        assert part in summary
    site.approve()
    assert site.audit()[-1]["columns"] == ["age", "ill"]


def test_show_lists_the_outputs_that_have_left_for_this_job_only(site):
    site.announce(a_study("ill ~ age"))
    assert "has left this site" not in site.show()
    for uid, outputs in [(site.notice.uid, ["counts"]), ("other", ["times"]), (site.notice.uid, ["counts", "a fit"])]:
        site.folder.audit("analyse", job="risk", job_uid=uid, outputs=outputs, told={"job_uid": site.notice.uid})
    _, sent = site.show().split("What has left this site so far")
    assert [line for line in sent.splitlines() if line.startswith("  - ")] == ["  - counts", "  - a fit"]


def test_the_summary_has_refusals_risks_and_changes(site):
    site.announce(a_study("ill ~ age"))
    site.approve()
    site.announce(a_study("ill ~ I(age > 68)"))
    summary = summary_in(site.show())
    for part in ("the whole job. statistics.allowSmallGroups", "Warning: A dishonest", 'read "What differs'):
        assert part in summary
    site.announce(an_analysis(trainer="own:Trainer"))
    assert "What is refused: the whole job" in summary_in(site.show())
    site.announce(a_study("ill ~ age"), state="Failed")
    assert "In short" not in site.show()


def test_a_note_on_the_file_names_the_key_of_the_policy(site):
    file = site.path / "rows.csv"
    file.write_text(f"Export\n{file.read_text()}")
    site.announce(a_study("ill ~ age"))
    assert "for a title; if that is wrong, set data.patients.header in your policy" in site.show()


def test_an_interrupted_job_leaves_its_name_to_a_new_one(site):
    site.announce(an_analysis(job_uid="a1"), state="Paused")
    site.announce(an_analysis(job_uid="a2"))
    site.review.approve("risk", site.notice.analysis)
    assert site.answer() == "Approved"


@pytest.mark.slow
def test_a_name_means_its_one_open_job_unless_another_was_read(site, typed):
    site.announce(an_analysis(job_uid="a1"))
    site.show()
    site.announce(an_analysis(job_uid="a2"))
    assert all("fits several jobs" in typed("approve", each) for each in ("risk", "a"))
    site.announce(an_analysis(job_uid="a1"), state="Failed")
    assert "replaced by another" in typed("approve", "risk")
    assert "has ended" in typed("approve", "a1")
    assert "has no job 'b'" in typed("reject", "b")
    typed("reject", "risk", "--reason", "not now")
    listed = [
        [job[key] for key in ("uid", "state", "verdict", "results")] for job in json.loads(typed("jobs", "-o", "json"))
    ]
    assert listed == [["a1", "Failed", "Unanswered", None], ["a2", "Active", "Rejected", None]]


@pytest.mark.slow
def test_without_an_audit_log_a_job_can_be_stopped_but_not_approved(site, typed):
    site.announce(an_analysis())
    site.approve()
    (site.path / "audit.jsonl").unlink()
    (site.path / "audit.jsonl").mkdir()
    assert "the job is rejected, but" in typed("reject", "risk")
    assert "cannot be written" in typed("approve", "risk")
    assert site.answer() == "Rejected"


@pytest.mark.slow
def test_texts_of_a_job_stay_text(site, typed):
    text = "x\x1b[2J\x9b\u202e\u2028\r\nForged"
    site.announce(an_analysis(job_name=text))
    site.approve()
    site.announce(an_analysis(job_name=text, strategy=text, data=labelled(**{text: text})), message=text)
    for words in (["jobs"], ["show", "job"], ["approve", "job"], ["reject", "job"]):
        assert "Forged" in (output := typed(*words))
        assert all(line.isprintable() and not line.strip().startswith("Forged") for line in output.split("\n"))


@pytest.mark.slow
def test_check_applies_the_policy_of_a_federation(site, typed):
    def check(**more):
        groups = [{"name": "sites", "external": {"federation": "heart"}}]
        spec = {"model": {"name": "logistic"}, "data": labelled(), "clientGroups": groups} | more
        (file := site.path / "job.yaml").write_text(json.dumps({"kind": "FederatedJob", "spec": spec}))
        return typed("check", file, "--site", site.folder.policy_file)

    site.edit(require=demand())
    assert check(privacy=SECURE).startswith("sites: accepted")
    assert "has no secure aggregation" in check()
    site.list_keys(SITES[:2], waives=True)
    assert check().startswith("sites: accepted")


@pytest.mark.slow
def test_new_names_and_dates_do_not_pass_off_another_analysis_as_the_shown_one(site, typed):
    site.announce(an_analysis(job_uid="old"), announced_at=datetime(2040, 1, 1, tzinfo=UTC))
    site.approve()
    site.announce(an_analysis(job_uid="old"), announced_at=site.notice.announced_at, state="Complete")
    site.announce(an_analysis(job_uid="a1"))
    site.show()
    site.announce(an_analysis(job_uid="a1", job_name="renamed", rounds=9))
    assert "changed since it was last shown" in typed("approve", "a1")
    site.announce(an_analysis(job_uid="a2"))
    assert "replaced by another" in typed("approve", "risk")


@pytest.mark.slow
def test_many_jobs_do_not_make_a_site_forget_what_was_read_or_rejected(site, monkeypatch):
    monkeypatch.setattr("fedjob_agent._running.jobs.MAX_JOBS", 1)
    for uid in ("read", "rejected"):
        site.announce(an_analysis(job_uid=uid))
    site.review.show("read")
    site.review.reject("rejected")
    for uid in ("x1", "x2"):
        site.announce(an_analysis(job_uid=uid))
    SiteJobs(site.folder, Desk(site.folder)).tidy([], [])
    assert sorted(path.name.strip("12") for path in site.folder.jobs.iterdir()) == ["read", "rejected", "x"]


def test_every_field_that_matters_changes_the_description(site):
    noise = {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 9}
    privacy = SECURE | {"tls": True, "differential": noise}
    site.announce(analysis := an_analysis(privacy=privacy, min_sites=2))
    site.approve()

    def text(each):
        return described(each, site.policy, site.mandate.model_copy(update={"analysis": each}))

    unseen = {path.removeprefix("config.") for path, other in variations(analysis) if text(other) == text(analysis)}
    in_heading, refused = {"job_uid", "job_name"}, {"role", "trainer_path", "model_file", "data.path", "hosts"}
    refused.add("stateless")
    refused.add("training")  # unless it is that of the analysis
    places = {"index", "name", "group"}
    unused = {
        "model_digest",
        "model_url",
        "columns",
        "class_names",
        "epochs",
        "local_steps",
        "privacy.tls",
        "training.seed",
    }
    assert unseen <= in_heading | refused | places | unused


@pytest.mark.parametrize(
    ("parameters", "entry", "columns"),
    [
        ({}, {}, "age, and the last offered column of the file"),
        ({"label": 1}, {}, "age, and the offered column with the name or position 1, counted from 0"),
        ({}, {"time": "weight", "event": "ill"}, "age, ill, weight"),
    ],
)
def test_the_columns_include_an_outcome_that_the_job_does_not_name(site, parameters, entry, columns):
    site.edit(entry={"offer": COLUMNS, **entry})
    site.announce(an_analysis(privacy=SECURE, data={"name": "patients", "parameters": parameters}))
    assert f"  Columns: {columns}" in site.review.approve("risk")


def test_the_ledger_has_the_budget_of_the_agent_s_policy(site, typed):
    site.edit(require={"recordPrivacy": {"patients": {"epsilon": 3}}})
    assert typed("ledger", "create", "patients").startswith("created")
    assert "epsilon 0 of 3" in typed("ledger", "show")


def test_approve_names_the_site_whose_sums_two_jobs_reveal(site):
    def approved(number, sites, **changes):
        site.list_keys(sites)
        uid = f"{number}" * 8 + "-0000-4000-8000-000000000000"
        site.announce(an_analysis(job_uid=uid, job_name=f"job{number}", sites=sites, privacy=SECURE, **changes))
        return "\n".join(site.review.approve(uid))

    site.edit(require=demand())
    approved(1, SITES)
    assert "Subtracting" not in approved(2, (*SITES, "lab"))  # the first has sent nothing
    site.start()
    assert "Subtracting" not in approved(3, ("lab", *SITES))
    assert "The sites of 'job2' and of this job differ by west." in approved(4, (*SITES, "lab", "west"))


def test_only_a_training_warns_that_the_number_of_rows_is_not_masked(site):
    site.edit(require=demand())
    site.list_keys(SITES)
    site.announce(an_analysis(privacy=SECURE, job_uid="1", job_name="training"))
    site.announce(a_study("ill ~ age", privacy=SECURE, job_uid="2", job_name="study"))
    training, study = ("\n".join(site.review.approve(name)) for name in ("training", "study"))
    assert "number of rows in use is not masked" in training
    assert "number of rows in use" not in study
    assert "Totals of two similar jobs can still reveal a patient." in study
