"""What a site answers to the jobs that its hub announces."""

import json

import pytest

from fedjob_agent._approval.desk import Desk
from fedjob_agent._hub.key_lists import INVITED_FILE, keep_invited
from fedjob_agent._member.processes import MANDATE_FILE
from fedjob_agent._running.jobs import SiteJobs
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_policy import under_mandate
from fedjob_client._policy.mandate import state_name
from fedjob_client._policy.terms import allows_site_estimates
from fedjob_client._secure.job import party_of
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._federation.site_api import Notice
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
from tests.unit.aggregator.harness import JOB
from tests.unit.client.lifecycle.test_provenance import MEMBER, tracked
from tests.unit.client.secure.test_party import an_input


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
        assert Desk(site.folder).conclude(site.notice) is None
    assert site.announce(an_analysis()) == "Approved"


def test_a_job_that_asks_for_more_rounds_keeps_the_mandate_of_the_approved_ones(site):
    def decided(analysis):
        assert site.announce(analysis).startswith("AwaitingApproval")
        decision, mandate = Desk(site.folder).decide(site.notice, site.policy, site.folder.trust())
        return decision.approved_rounds, mandate and mandate.analysis

    site.announce(first := an_analysis(rounds=3))
    site.approve()
    assert decided(an_analysis(rounds=9)) == (3, first)
    assert decided(an_analysis(rounds=9, evaluates=not first.evaluates)) == (None, None)


def test_an_analysis_must_have_its_digest_and_known_fields(site):
    site.edit(approval="Policy")
    other = an_analysis(rounds=6).model_dump_json().encode()
    assert "none with the announced digest" in site.announce(an_analysis(), content=other)
    newer = json.dumps(an_analysis().model_dump(mode="json") | {"imputes": True}).encode()
    assert "cannot read it" in site.announce(an_analysis(), content=newer)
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


def test_the_settings_that_a_member_tries_at_its_start_are_those_that_the_person_sees(site):
    def announced(tried):
        analysis = an_analysis(training={"vectorize": True})
        config = analysis.config.model_copy(update={"training": analysis.training.model_copy(update=tried)})
        return site.announce(analysis.model_copy(update={"config": config}))

    assert "two different settings of the training" in announced({"parameters": {"hidden": 1}})
    assert announced({}) == "AwaitingApproval"
    assert "vectorize" in site.show()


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
    assert Desk(site.folder).conclude(site.notice) is not None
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
    assert "has no secure aggregation" in site.announce(an_analysis(sites=["north", "lake"]))
    site.list_keys(SITES, confirms=False)
    assert "has no secure aggregation" in site.announce(pair)


def test_written_parties_need_no_confirmation_and_admit_no_agreement(site):
    written = dict(zip("abc", site.keys.parties.values(), strict=True))
    site.edit(approval="Policy", require={"secureAggregation": {"parties": written}})
    site.list_keys(SITES, confirms=False)
    assert site.announce(an_analysis(privacy=SECURE)) == "Approved"
    assert under_mandate(site.policy, site.mandate).require.secure_aggregation.parties == written
    site.list_keys(SITES[:2], waives=True)
    assert "has no secure aggregation" in site.announce(an_analysis(sites=SITES[:2]))


def test_a_rule_for_another_federation_accepts_nothing(site):
    site.edit(approval="Policy", require=demand(federation="lung"))
    assert "another federation" in site.announce(an_analysis(privacy=SECURE))


def test_a_mandate_from_before_a_demand_does_not_lift_it(site):
    site.announce(an_analysis())
    site.approve()
    site.edit(require=demand())
    with pytest.raises(RefusedError, match="has no secure aggregation"):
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


def test_the_states_of_ended_jobs_stay(site):
    site.edit(approval="Policy")
    jobs = [an_analysis(job_uid=f"job-{at}") for at in range(6)]
    for job in jobs:
        site.announce(job)
        site.start()
        (site.path / state_name(job.config) / "client-0").mkdir(parents=True)
        (site.mandate.folder / MANDATE_FILE).write_text(site.mandate.model_dump_json(by_alias=True))
        site.announce(job, state="Complete")
        SiteJobs(site.folder, Desk(site.folder)).tidy([site.notice], [])
    assert all((site.path / state_name(job.config) / "client-0").exists() for job in jobs)


def test_a_job_that_is_deleted_with_its_volume_takes_its_state_along_but_none_of_the_sites_results(site):
    def files_after(**changes):
        jobs.tidy([site.notice.model_copy(update=changes)], [])
        return {file.relative_to(client).as_posix() for file in client.rglob("*") if file.is_file()}

    site.edit(approval="Policy")
    site.announce(analysis := an_analysis())
    site.start()
    client = site.path / state_name(analysis.config) / "client-0"
    results = {"3.safetensors", "alone/model-3.safetensors", "notes.state"}
    state = {"trainer-3-0.state.pod", "alone/trainer-3-0.state", "memory/3.safetensors", "state-3-0.zip"}
    for name in results | state:
        (client / name).parent.mkdir(parents=True, exist_ok=True)
        (client / name).touch()
    jobs = SiteJobs(site.folder, Desk(site.folder))

    assert files_after(drops_state=True) == files_after(state=JobState.COMPLETE) == results | state
    assert files_after(state=JobState.COMPLETE, drops_state=True) == results


@pytest.mark.parametrize("key", ["ignore", "columns"])
def test_a_job_cannot_confirm_withheld_names_by_repeating_the_policy(site, key):
    entry = {"offer": ["age", "ill"], "label": "ill", "classes": 2, "ignore": ["crp"], "columns": ["age", "crp", "ill"]}
    site.edit(entry=entry, require={"recordPrivacy": {"patients": {"epsilon": 3}}})
    privacy = {"differential": {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 9}}
    right, wrong = (an_analysis(privacy=privacy, data=labelled(**{key: guess})) for guess in (entry[key], ["x"]))
    assert site.announce(right) == site.announce(wrong)


def test_a_job_that_continues_a_failed_one_finds_its_last_update(site):
    def party_folder(uid):
        site.announce(an_analysis(privacy=SECURE), uid=uid)
        site.approve()
        (site.mandate.folder / MANDATE_FILE).write_text(site.mandate.model_dump_json(by_alias=True))
        policy = under_mandate(site.policy, site.mandate)
        return party_of(
            site.mandate.config, Settings(site=policy, server_urls=("http://127.0.0.1",), state_dir=site.path)
        ).folder

    def end(state):
        ended = site.notice.model_copy(update={"state": state})
        SiteJobs(site.folder, Desk(site.folder)).tidy([ended], [])

    party_folder("first").keep_update(sealed := an_input(0))
    end(JobState.PAUSED)
    assert party_folder("second").update(sealed.context, None) is not None
    end(JobState.FAILED)
    assert not [*site.path.rglob("party.update")]


@pytest.mark.parametrize(
    ("offer", "is_change"),
    [
        ({"weight": {"factor": 0.4536}}, True),
        ({"weight": {"from": "crp"}}, True),
        ({"weight": {"kind": "Category"}}, True),
        ({"ill": {"values": {0: 1, 1: 0}}}, True),
        ({"weight": {"unit": "kg"}, "age": {"factor": 12}, "crp": {"factor": 2}}, False),
    ],
)
def test_a_new_rule_for_a_column_in_use_is_a_change_of_the_data(site, offer, is_change):
    def fingerprint():
        policy = under_mandate(site.policy, site.mandate)
        config = permitted(policy, site.mandate.config)
        return tracked(config, site=policy, state_dir=site.path, **MEMBER).told.data_fingerprint

    site.announce(a_study("ill ~ weight"))
    site.approve()
    before = fingerprint()
    site.edit(entry={"offer": dict.fromkeys(COLUMNS) | offer})
    assert (fingerprint() != before) == is_change


def test_a_damaged_list_of_invited_sites_is_replaced(site):
    (file := site.folder.path / INVITED_FILE).write_text("{")
    keep_invited(site.folder, Notice(tag="1", hub=1, keys=site.keys.digest, invited=["hill"]))
    assert json.loads(file.read_text())["names"] == ["hill"]
