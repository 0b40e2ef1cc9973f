"""What a site answers to the jobs that its hub announces."""

import json

import pytest

from fedjob_client._agent.approval.desk import KEPT_STATES, Desk
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.local.personal import forget_old_jobs
from fedjob_client.settings import Settings
from fedjob_client.site import permitted
from fedjob_client.site._job_policy import under_mandate
from fedjob_client.site._mandate import state_name
from fedjob_client.site._studies import allows_site_estimates
from tests.unit.aggregator.harness import JOB
from tests.unit.client.approval.hospital import (
    COLUMNS,
    SECURE,
    SITES,
    a_study,
    an_analysis,
    demand,
    labelled,
    variations,
)


def test_an_approval_is_for_one_job_and_outlasts_new_keys(site):
    assert site.announce(an_analysis(privacy=SECURE)) == "AwaitingApproval"
    assert site.approve() == "Approved"
    site.list_keys(SITES, confirms=False)
    assert site.announce(an_analysis(privacy=SECURE)).startswith("AwaitingKeys")
    site.list_keys(SITES)
    assert site.announce(an_analysis(privacy=SECURE)) == "Approved"
    assert site.mandate.rule.parties == site.keys.parties
    assert site.announce(an_analysis(privacy=SECURE), uid="second") == "AwaitingApproval"


@pytest.mark.parametrize("has_started", [False, True])
@pytest.mark.slow
def test_a_change_of_any_field_ends_the_approval(site, has_started):
    site.announce(an_analysis())
    site.approve()
    if has_started:
        site.start()
    for path, changed in variations(an_analysis()):
        assert site.announce(changed, uid=JOB, name="risk").startswith(("AwaitingApproval", "Refused")), path
        assert not Desk(site.folder).was_approved(site.notice)
    assert site.announce(an_analysis()) == "Approved"


def test_an_analysis_must_have_its_digest_and_known_fields(site):
    site.edit(approval="Policy")
    other = an_analysis(rounds=6).model_dump_json().encode()
    assert "none with the announced digest" in site.announce(an_analysis(), content=other)
    newer = json.dumps(an_analysis().model_dump(mode="json") | {"imputes": True}).encode()
    assert site.announce(an_analysis(), content=newer).endswith("upgrade fedjob at the site")
    assert "imputes" in site.show()
    assert "must list north" in site.announce(an_analysis(sites=["south"]))


@pytest.mark.parametrize(
    "using",
    [
        lambda name: a_study(f"ill ~ age + log({name})"),
        lambda name: a_study(f"ill ~ age + cluster({name})"),
        lambda name: an_analysis(data=labelled(label=name)),
        lambda name: an_analysis(data=labelled(reference={name: 1})),
        lambda name: an_analysis(privacy=SECURE | {"columns": [{"name": name}]}),
    ],
)
def test_a_withheld_column_is_refused_like_an_absent_one_without_reading_the_file(site, using):
    (site.path / "rows.csv").unlink()
    assert site.announce(using("weight")) == "AwaitingApproval"
    assert "has no column 'crp'" in (withheld := site.announce(using("crp")))
    assert site.announce(using("absent")) == withheld.replace("crp", "absent")


def test_an_approval_neither_widens_the_policy_nor_grows_with_it(site):
    site.announce(an_analysis(training={"epochs": 3}))
    site.approve()
    site.edit(entry={"offer": [*COLUMNS, "crp"]})
    assert (site.answer(), site.mandate.columns) == ("Approved", tuple(sorted(COLUMNS)))
    assert "-> age, arm, crp" in site.show()
    site.edit(limits={"epochsPerRound": 2})
    assert site.answer().startswith("Refused: limits.epochsPerRound")
    with pytest.raises(SettingsError, match="cannot be approved: limits"):
        site.approve()


@pytest.mark.parametrize("mode", ["Ask", None])
def test_the_approvals_of_a_policy_end_when_it_asks_for_a_person(site, mode):
    site.edit(approval="Policy")
    assert site.announce(an_analysis()) == "Approved"
    assert Desk(site.folder).was_approved(site.notice)
    site.edit(approval=mode)
    assert site.answer() == "AwaitingApproval"


def test_a_rejection_holds_whatever_the_job_changes(site):
    site.edit(approval="Policy")
    site.announce(an_analysis())
    site.review.reject("risk", "no vote")
    assert site.announce(an_analysis(rounds=9)) == site.announce(an_analysis(job_name="new")) == "Rejected: no vote"
    assert site.approve() == "Approved"


def test_only_the_job_that_has_started_keeps_an_old_list(site):
    site.edit(approval="Policy", require=demand())
    site.announce(an_analysis(privacy=SECURE))
    site.start()
    old = site.keys.digest
    site.list_keys([*SITES, "hill"], confirms=False)
    assert site.announce(an_analysis(privacy=SECURE, rounds=9), keys=old) == "Approved"
    assert (*site.mandate.rule.parties,) == SITES
    assert "keeps that" in site.announce(an_analysis(privacy=SECURE))
    for other in (an_analysis(privacy=SECURE, job_uid="new"), a_study("ill ~ age", privacy=SECURE)):
        assert "has changed before" in site.announce(other, keys=old)


@pytest.mark.parametrize(
    ("changes", "allowance"),
    [
        ({"sites": SITES}, "ChangingRoster"),
        ({"min_sites": 3}, "ChangingRoster"),
        ({"is_sampled": True}, "ChangingRoster"),
        ({"weighting": "Examples"}, "UnequalWeights"),
    ],
)
def test_leaks_of_secure_sums_need_an_allowance(site, changes, allowance):
    site.edit(require=demand())
    site.list_keys([*SITES, "hill"])
    answer = site.announce(an_analysis(privacy=SECURE, **{"sites": [*SITES, "hill"]} | changes))
    assert answer.startswith("Refused")
    assert f"allow: [{allowance}]" in answer
    site.edit(require=demand(allowance))
    assert (site.approve(), site.mandate.rule.allow) == ("Approved", (allowance,))


def test_a_job_waits_for_the_key_of_a_site_that_has_not_joined(site):
    site.announce(an_analysis(privacy=SECURE, sites=[*SITES, "hill"]))
    assert site.approve().startswith("AwaitingKeys: the list of keys lacks hill")


def test_two_sites_do_without_secure_sums_only_by_their_agreement(site):
    site.edit(approval="Policy", require=demand())
    pair = an_analysis(sites=SITES[:2])
    site.list_keys(SITES[:2])
    assert site.announce(pair).startswith("AwaitingKeys")
    site.list_keys(SITES[:2], waives=True)
    assert site.announce(pair) == "Approved"
    assert not allows_site_estimates(under_mandate(site.policy, site.mandate))
    assert "has no secure sums" in site.announce(an_analysis(sites=["north", "lake"]))
    site.list_keys(SITES, confirms=False)
    assert "has no secure sums" in site.announce(pair)


def test_written_parties_need_no_confirmation_and_admit_no_agreement(site):
    written = dict(zip("abc", site.keys.parties.values(), strict=True))
    site.edit(approval="Policy", require={"secureAggregation": {"parties": written}})
    site.list_keys(SITES, confirms=False)
    assert site.announce(an_analysis(privacy=SECURE)) == "Approved"
    assert under_mandate(site.policy, site.mandate).require.secure_aggregation.parties == written
    site.list_keys(SITES[:2], waives=True)
    assert "has no secure sums" in site.announce(an_analysis(sites=SITES[:2]))


def test_a_rule_for_another_federation_accepts_nothing(site):
    site.edit(approval="Policy", require=demand(federation="lung"))
    assert "another federation" in site.announce(an_analysis(privacy=SECURE))


def test_a_mandate_from_before_a_demand_does_not_lift_it(site):
    site.announce(an_analysis())
    site.approve()
    site.edit(require=demand())
    with pytest.raises(RefusedError, match="has no secure sums"):
        permitted(under_mandate(site.policy, site.mandate), site.mandate.config)


@pytest.mark.parametrize("policy", [{}, {"approval": "Policy", "require": demand()}])
def test_the_policy_of_a_federation_runs_nothing_without_an_agent(site, policy):
    site.edit(**policy)
    with pytest.raises(SettingsError, match="fedjob-client join"):
        Settings(site=site.policy, server_urls=("http://127.0.0.1",), state_dir=site.path).check()
    with pytest.raises(RefusedError, match="fedjob-client join"):
        permitted(site.policy, an_analysis(privacy=SECURE).config)


def test_a_job_cannot_take_the_results_folder_of_another(site):
    site.edit(approval="Policy")
    assert site.announce(an_analysis(job_uid="12345678-a")) == "Approved"
    assert "files of the job 12345678-a" in site.announce(an_analysis(job_uid="12345678-b", job_name="Risk"))


def test_only_the_states_of_old_ended_jobs_are_deleted(site):
    site.edit(approval="Policy")
    (results := site.path / "results" / "client-study-1").mkdir(parents=True)
    jobs = [an_analysis(job_uid=f"job-{at}") for at in range(KEPT_STATES + 2)]
    for job in jobs:
        site.announce(job)
        site.start()
        (site.path / state_name(job.config) / "client-0").mkdir(parents=True)
        (site.path / job.config.job_uid / "client-0").mkdir(parents=True)  # of a member outside the federation
        site.announce(job, state="Paused" if job is jobs[0] else "Complete")
    forget_old_jobs(site.path)
    assert [job for job in jobs if not (site.path / state_name(job.config)).exists()] == [jobs[1]]
    assert results.exists()
