"""The keys of a policy that decide on a study, and what the site's owner reads about it."""

import json
import re

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml

from fedjob._engine.listening import algorithm_hints, join_command
from fedjob_agent._checks.member import disclosures
from fedjob_agent._commands.site_options import SiteOptions
from fedjob_agent._member.auditor import Auditor
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.outgoing import Outgoing
from fedjob_client._policy.policy import NO_SITE
from fedjob_client._policy.terms import allows_site_estimates
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_client.settings import Settings
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_workloads._studies.design.model_frame import Consent
from tests.unit.client.policy.strict_member import ACCEPTED, Member, patients, study, training


def demand(*allow):
    return {"secureAggregation": {"parties": {name: f"ed25519:{name * 64}" for name in "abc"}, "allow": allow}}


def masked(formula, **parameters):
    privacy = Privacy.model_validate({"secureAggregation": {}, "columns": [{"name": "ill"}, {"name": "age"}]})
    return study(formula, **parameters).model_copy(update={"privacy": privacy})


def test_a_formula_needs_to_be_listed_and_comes_as_a_tree(tmp_path):
    with pytest.raises(RefusedError, match="algorithms: 'Study' is not allowed"):
        permitted(NO_SITE, study("ill ~ age"))
    assert Member(tmp_path, algorithms=["Newton"]).answer("ill ~ age").startswith("algorithms: ")
    text = StrategySettings(name="Study", parameters={"formula": "ill ~ age"})
    assert "only as a tree" in Member(tmp_path).answer(study("ill ~ age").model_copy(update={"algorithm": text}))


def written(folder, **policy):
    """Return a member whose policy has only these keys besides its table."""
    member = Member(folder)
    document = {"data": {"patients": {"name": "table", "path": "rows.csv"}}, "statistics": {}, **policy}
    (folder / "site.yaml").write_text(yaml.safe_dump(document), encoding="utf-8")
    member.site = SiteOptions(file=folder / "site.yaml").read()
    return member


@pytest.mark.parametrize("policy", [{"strict": True}, {"approval": "Policy"}, {"algorithms": ["Study"]}])
def test_a_policy_allows_the_formulas_that_it_allowed_in_earlier_releases(tmp_path, policy):
    assert written(tmp_path, **policy).answer("ill ~ age") == ACCEPTED


@pytest.mark.parametrize("policy", [{}, {"trainers": ["builtin:cox"]}, {"strict": True, "algorithms": ["FedAvg"]}])
def test_a_policy_allows_no_formula_unasked(tmp_path, policy):
    assert written(tmp_path, **policy).answer("ill ~ age").startswith("algorithms: 'Study' is not allowed")


def test_a_policy_cannot_switch_the_rules_off(tmp_path):
    with pytest.raises(SettingsError, match=r"every site is strict.*allowSmallGroups.*allowSimilarRows"):
        written(tmp_path, strict=False)


def test_a_strict_member_needs_a_state_folder(tmp_path):
    with pytest.raises(SettingsError, match="--state-dir"):
        Settings(site=Member(tmp_path).site, server_urls=("http://127.0.0.1",)).check()


def test_a_list_of_trainers_limits_the_models(tmp_path):
    member = Member(tmp_path, trainers=["builtin:logistic", "builtin:ordinal"])
    assert member.answer("ill ~ age") == member.answer("cut(age, c(0, 40, 60, 99)) ~ arm", model="ordinal") == ACCEPTED
    assert "'builtin:linear' is not allowed" in member.answer("weight ~ age")
    assert "'builtin:poisson' is not allowed" in member.answer("ill ~ age", model="poisson")
    assert "'builtin:cox' is not allowed" in member.answer("Surv(age, ill) ~ arm")


def test_the_consents_follow_the_policy(tmp_path):
    assert "allowEventTimes" in Member(tmp_path).answer("Surv(age, ill) ~ arm")
    member = Member(
        tmp_path, statistics={"allowEventTimes": True, "allowSiteEstimates": False, "allowQuantiles": False}
    )
    consent = member.join(study("Surv(age, ill) ~ arm")).trainer.site.frame.consent
    assert consent == Consent(min_cell=5, event_times=True, site_estimates=False, quantiles=False)
    assert member.answer("ill ~ arm * .site").startswith("statistics.allowSiteEstimates: ")
    assert not allows_site_estimates(Member(tmp_path, require=demand()).site)


@pytest.mark.parametrize(
    ("entry", "accepted", "refused"),
    [
        ({"label": "ill", "positive": [1]}, "ill ~ age", "weight ~ age"),
        ({"label": 8}, "ill ~ age", "Surv(age, ill) ~ strata(.site)"),
        ({"time": "age", "event": "ill"}, "Surv(age, ill) ~ arm + strata(.site)", "Surv(crp, ill) ~ strata(.site)"),
    ],
)
def test_the_outcome_of_the_policy_binds_a_study(tmp_path, entry, accepted, refused):
    member = Member(tmp_path, entry=entry)
    assert member.answer(accepted) == ACCEPTED
    assert "is set by the site" in member.answer(refused)


def test_its_events_and_held_out_rows_bind_a_study(tmp_path):
    member = Member(tmp_path, entry={"label": "ward", "positive": ["east"], "heldOut": 0.25})
    assert member.join(study("ward ~ age", positive=["East"])).trainer.num_examples == 120
    assert "positive is set by the site" in member.answer("ward ~ age", positive=["west"])
    assert "positive is set by the site" in member.answer("I(ward == 'west') ~ age")


@pytest.mark.costly
@pytest.mark.parametrize("entry", [{"ignore": ["ward", "chart"]}, {"offer": ["ill", "age"]}])
def test_a_withheld_column_does_not_exist_for_jobs(tmp_path, entry):
    member = Member(tmp_path, entry=entry, trainers=["builtin:logistic"])
    for job in (study("ill ~ ."), training(label="ill")):
        assert not re.search("ward|chart", member.join(job).trainer.summary(Question()).model_dump_json())
    assert "has no column 'ward'" in member.answer("ill ~ age", subset="ward == 'east'")
    assert "has no column 'chart'" in member.answer("ill ~ age + cluster(chart)")


@pytest.mark.parametrize("rule", ["ignore", "offer"])
def test_a_name_that_matches_nothing_refuses_every_job(tmp_path, rule):
    member = Member(tmp_path, entry={rule: ["unit"]}, trainers=["builtin:logistic"])
    (answer,) = {member.answer("ill ~ age"), member.answer(training(label="ill"))}
    assert answer.startswith(f"data: the site's {rule} names unit, ")


def test_an_offer_is_never_without_effect(tmp_path):
    with pytest.raises(SettingsError, match="offer needs"):
        Member(tmp_path, entry={"offer": ["age"], "name": "csv"})


def test_only_the_site_recodes(tmp_path):
    rules = {"mass": {"from": "weight", "factor": 2}}
    member = Member(tmp_path, entry={"recode": rules, "offer": ["mass", "ill"]}, trainers=["builtin:logistic"])
    assert member.answer("ill ~ mass") == ACCEPTED
    assert "only the site may set recode" in member.answer(training(recode=rules))
    assert "only the site may set columns" in member.answer(training(columns=[*"abcdefghi"]))


def test_a_folder_of_parquet_files_is_a_table(tmp_path):
    (tmp_path / "export").mkdir()
    table = pa.table(patients() | {"diagnoses": [["a", "b"]] * 160})
    for part in range(2):
        pq.write_table(table.slice(80 * part, 80), tmp_path / "export" / f"part-{part}.parquet")
    for settings in ({"entry": {"path": "export"}}, {"entry": {"name": None, "path": "export"}, "strict": True}):
        assert Member(tmp_path, **settings).join(study("ill ~ age")).trainer.num_examples == 160
    released = Member(tmp_path, entry={"name": None, "path": "export"}, trainers=["builtin:logistic"])
    assert "is a folder" in released.answer(training(label="ill", ignore=["diagnoses"]))


def test_a_site_with_three_rows_takes_part_with_the_exception_that_its_refusal_names(tmp_path):
    (exception,) = re.findall("`(.*)`", Member(tmp_path, patients(3)).answer("ill ~ age * weight"))
    member = Member(tmp_path, patients(3), remembers=True, **yaml.safe_load(exception))
    assert member.answer("ill ~ age * weight") == member.answer("ill ~ age") == ACCEPTED


def test_check_and_the_audit_log_describe_a_study(tmp_path):
    member, job = Member(tmp_path), study("ill~arm+log(crp)", subset="age>=40", by="arm")
    words = "fits ill ~ arm + log(crp) to the complete rows with age >= 40; compares the groups of arm"
    assert disclosures(member.site, permitted(member.site, job), state=lambda: tmp_path)[:3] == [
        f"the study {words}",
        "it reads the columns age, arm, crp, ill",
        "rows: 160 offered, 120 in the subset, 120 complete",
    ]
    auditor = Auditor(tmp_path / "audit.jsonl")
    auditor.begin(job, member.join(job), member.site)
    auditor.write(Outgoing(task="join"), "server")
    line = json.loads((tmp_path / "audit.jsonl").read_text())
    assert (line["outcome"], line["columns"], line["analysis"]["study"]) == ("ill", ["age", "arm", "crp", "ill"], words)
    assert line["analysis"]["algorithm"]["parameters"]["subset"] == "age >= 40"


def test_check_says_in_words_that_a_code_may_stand_for_a_gap(tmp_path):
    at = np.arange(160)
    member = Member(tmp_path, {"age": np.where(at < 20, 999, 30 + at % 41), "ill": at % 2})
    lines = disclosures(member.site, permitted(member.site, study("ill ~ age")), state=lambda: tmp_path)
    assert [line.split()[0] for line in lines if "seems to stand for a missing value" in line] == ["age:"]


def test_the_audit_log_says_what_masks_do_not_hide(tmp_path):
    job, auditor = masked("ill ~ age + .site"), Auditor(tmp_path / "audit.jsonl")
    member = Member(tmp_path)
    auditor.begin(job, member.join(job), member.site)
    auditor.write(Outgoing(task="join"), "server")
    assert "this site's own sums" in json.loads((tmp_path / "audit.jsonl").read_text())["analysis"]["sends"][-1]


def test_the_policy_that_the_coordinator_is_shown_accepts_the_study(tmp_path):
    spec = {
        "rounds": 50,
        "model": {"name": "none"},
        "data": {"name": "patients"},
        "strategy": {"name": "Study", "parameters": {"formula": "ill ~ age"}},
        "clientGroups": [{"name": "sites", "external": {"minClients": 2}}],
    }
    heading = {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": "study"}}
    job = FederatedJob.model_validate(heading | {"spec": spec})
    policy = yaml.safe_load(algorithm_hints(job)[0].partition(": ")[2].replace("FILE", "rows.csv"))
    assert Member(tmp_path, **{"algorithms": [], "statistics": None} | policy).answer("ill ~ age") == ACCEPTED
    assert join_command(job, "URL").endswith("fedjob-client --site site.yaml")


@pytest.mark.parametrize("term", [".site", "(1 | .site)"])
def test_a_baseline_by_site_needs_the_consent_of_a_site_that_requires_masks(tmp_path, term):
    refusing = Member(tmp_path, statistics={"allowSiteEstimates": False})
    assert refusing.answer(f"ill ~ age + {term}").startswith(f"statistics.allowSiteEstimates: {term} ")
    assert refusing.answer("Surv(age, ill) ~ arm + strata(.site)") == ACCEPTED
    assert Member(tmp_path).answer(f"ill ~ age + {term}") == ACCEPTED
    job = masked(f"ill ~ age + {term}")
    requiring = Member(tmp_path, require=demand())
    assert requiring.answer(job).startswith(
        f"statistics.allowSiteEstimates: {term} gives this site's own estimate; write"
    )
    assert requiring.answer(masked("ill ~ age + strata(.site)")) == ACCEPTED
    assert Member(tmp_path, require=demand(), statistics={"allowSiteEstimates": True}).answer(job) == ACCEPTED


@pytest.mark.costly
@pytest.mark.parametrize("entry", [{"ignore": ["ward"]}, {"offer": ["ill", "age"]}])
def test_a_guess_at_a_withheld_name_is_answered_like_a_wrong_one(tmp_path, entry):
    member = Member(tmp_path, entry=entry, trainers=["builtin:logistic"])

    def told(name):
        jobs = [training(label="ill", **{key: [name]}) for key in ("ignore", "categorical", "numeric")]
        guesses = ({"ignore": [name]}, {"numeric": [name]}, {"numeric": [name], "ignore": [name]})
        jobs += [study("ill ~ age").model_copy(update={"data": training(**each).data}) for each in guesses]
        for job in (*jobs, training(label=name)):
            if (answer := member.answer(job)) == ACCEPTED:
                answer = member.join(job).trainer.summary(Question()).model_dump_json()
            yield answer.replace(name, "NAME")

    assert [*told("ward")] == [*told("wing")]


def test_the_position_of_a_withheld_column_does_not_give_its_name(tmp_path):
    member = Member(tmp_path, entry={"ignore": ["ward", "ill"]}, trainers=["builtin:logistic"])
    for job in (training(label=5), training()):
        assert member.answer(job) == "its table has no usable column at the position of the label; name another"


@pytest.mark.parametrize("key", ["age", "admitted"])
def test_the_server_cannot_make_a_group_of_each_value(tmp_path, key):
    trainer = Member(tmp_path).join(study("ill ~ age", describe=["admitted"])).trainer
    feature = Feature(key=key, levels=tuple(map(str, range(30, 70))))
    with pytest.raises(RefusedError, match=f"categories for column '{key}'"):
        trainer.prepare(Preparation(design=trainer.site.design, features=(feature,)))


def test_a_site_that_allows_small_groups_may_have_no_row(tmp_path):
    job, statistics = masked("ill ~ age", subset="age > 90"), {"allowSmallGroups": True}
    assert Member(tmp_path).answer(job).startswith("statistics.minRows: ")
    member = Member(tmp_path, statistics=statistics, trainers=["builtin:linear"])
    assert member.join(study("weight ~ arm * log(crp)", subset="age > 90", by="arm")).trainer.num_examples == 0
    assert member.answer("weight ~ arm", subset="age > 68").startswith("statistics.minRows: ")
    assert "ChangingRoster" in Member(tmp_path, statistics=statistics, require=demand()).answer(job)
    assert Member(tmp_path, statistics=statistics, require=demand("ChangingRoster")).answer(job) == ACCEPTED
    tiny = Member(tmp_path, patients(3), remembers=True, statistics=statistics | {"minRows": 1, "maxParameterRatio": 9})
    assert tiny.answer("ill ~ age") == tiny.answer(job) == tiny.answer("ill ~ age") == ACCEPTED


def test_the_exception_that_a_refusal_names_is_a_valid_policy(tmp_path):
    (exception,) = re.findall("`(.*)`", Member(tmp_path).answer("ill ~ I(age > 68)"))
    assert Member(tmp_path, **yaml.safe_load(exception)).answer("ill ~ I(age > 68)") == ACCEPTED
