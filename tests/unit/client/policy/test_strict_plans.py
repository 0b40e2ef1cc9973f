"""A strict member applies its rules to every model and method of a plan, and compares the models."""

import numpy as np
import pytest

from fedjob_protocol._policy.terms import Consents, DataTerms, SiteTerms
from fedjob_workloads._studies.policy import POLICY
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, study

SIMILAR = "statistics.allowSimilarRows: "
WITHIN_SITES = "Surv(days, ill) ~ arm + strata(.site)"


def columns():
    table = patients()
    row = np.arange(160)
    is_drug = table["arm"] == "drug"
    table["smokes"] = np.where(is_drug, np.cumsum(is_drug) <= 2, row % 2)
    table["pulse"] = np.where(row < 2, "", (60 + row % 37).astype(str))
    table["days"] = 1 + row
    table["frail"] = (row < 20) * 1
    table["end"] = np.where(table["smokes"], "death", np.where(table["ill"], "relapse", "alive"))
    return table


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    return Member(tmp_path_factory.mktemp("site"), columns(), statistics={"allowSiteEstimates": False})


@pytest.mark.costly
@pytest.mark.parametrize("entry", [{}, {"group": "visitor"}])
def test_an_ordinary_plan_is_accepted_also_a_second_time(tmp_path, entry):
    models = {
        "weighted": {"propensity": "arm ~ age + ward"},
        "standardised": {"formula": "crp ~ arm * older + weight", "effect": "arm"},
        "older": {"subset": "older"},
        "periods": {"formula": WITHIN_SITES, "effect": "arm", "periods": 80},
    }
    visitors = {"visitor": np.arange(160) // 2} if entry else {}
    member = Member(tmp_path, columns() | visitors, entry=entry, remembers=True)
    for _ in range(2):
        assert member.answer("ill ~ arm", by="arm", derived={"older": "age >= 50"}, models=models) == ACCEPTED


@pytest.mark.costly
@pytest.mark.parametrize(
    ("model", "cause"),
    [
        ("ill ~ arm * smokes", "arm:smokes"),
        ("ill ~ I(weight == 77.77)", "77.77"),
        ({"formula": "ill ~ oldest", "by": "oldest"}, "oldest"),
        ({"propensity": "arm ~ I(age > 68) + weight"}, "age > 68"),
        ({"propensity": "arm ~ exp(weight)"}, "single patient"),
        ({"propensity": "arm ~ smokes + age"}, "arm:smokes"),
        ({"propensity": "arm ~ ward + frail"}, "factors alone"),
        ({"propensity": "arm ~ age * .site"}, "allowSiteEstimates"),
        ({"formula": "crp ~ ill + I(age > 50 + 5 * ill)", "effect": "ill"}, "another treatment"),
        ({"formula": WITHIN_SITES, "effect": "arm", "periods": [80, 92]}, "wider periods"),
        (
            {
                "formula": "Surv(days, end) ~ arm + strata(.site)",
                "positive": "relapse",
                "competing": "death",
                "by": "arm",
            },
            "arm:end",
        ),
        ({"subset": ".site != 'elsewhere'"}, "allowSiteEstimates"),
        ({"subset": ".site == 'elsewhere'"}, "allowSiteEstimates"),
        ({"validation": "LeaveSiteOut"}, "allowSiteEstimates"),
    ],
)
def test_a_refusal_names_the_model_and_the_cause(member, model, cause):
    answer = member.answer("ill ~ arm", derived={"oldest": "age > 68"}, models={"second": model})
    assert cause in answer
    assert answer.endswith("(in model 'second')")


def test_an_empty_subgroup_gets_the_answer_of_a_small_one(member):
    (answer,) = {member.answer("ill ~ arm", models={"oldest": {"subset": f"age > {age}"}}) for age in (68, 69)}
    assert answer.startswith("statistics.minRows")


def test_a_consenting_site_takes_part_in_a_plan_with_a_model_that_leaves_it_out(tmp_path):
    member = Member(tmp_path, statistics={"allowSiteEstimates": True})
    assert member.answer("ill ~ arm", models={"others": {"subset": ".site == 'elsewhere'"}}) == ACCEPTED


@pytest.mark.parametrize("definition", ["crp * (age > 68)", "1 / (weight - 77.7701)", "crp * smokes"])
def test_a_derived_column_in_table_one_is_checked_like_a_term(member, definition):
    assert member.answer("ill ~ arm", by="arm", derived={"score": definition}, describe="score").startswith(SMALL)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("ill ~ age", "ill ~ pulse"),
        ({"subset": "age > 50"}, {"subset": "age > 51"}),
        ({"subset": "age >= 50"}, {"subset": "age <= 50"}),
        ("crp ~ I(age > 50)", "crp ~ I(age > 51)"),
        ("crp ~ I(age > 50)", {"propensity": "arm ~ I(age > 51) + weight"}),
        tuple({"formula": WITHIN_SITES, "effect": "arm", "periods": end} for end in (80, 84)),
    ],
)
def test_models_that_differ_by_a_few_patients_pass_alone_but_not_together(member, first, second):
    assert {
        member.answer("ill ~ arm", models={"first": model}) for model in (first, second) if model != "ill ~ pulse"
    } == {ACCEPTED}
    answer = member.answer("ill ~ arm", models={"first": first, "second": second})
    assert answer.startswith(SIMILAR)
    assert "model 'second'" in answer


def test_the_history_has_all_models_of_an_accepted_plan_and_none_of_a_refused_one(tmp_path):
    member = Member(tmp_path, remembers=True)
    assert member.answer("ill ~ arm", models={"older": {"subset": "age > 50"}}) == ACCEPTED
    assert member.answer("ill ~ arm", subset="age > 51").startswith(SIMILAR)
    answer = member.answer("ill ~ arm", models={"most": {"subset": "age > 36"}, "near": {"subset": "age > 49"}})
    assert answer.startswith(f"{SIMILAR}the rows of model 'near'")
    assert member.answer("ill ~ arm", subset="age > 37") == ACCEPTED


def test_every_model_needs_its_trainer_and_its_columns_in_the_policy(tmp_path):
    member = Member(tmp_path, entry={"ignore": ["weight"]}, trainers=["builtin:linear"])
    assert "builtin:logistic" in member.answer("crp ~ arm", propensity="arm ~ age")
    assert "builtin:logistic" in member.answer("crp ~ arm", models={"second": "ill ~ arm"})
    assert "builtin:negbin" in member.answer("age ~ arm", models={"second": {"model": "negbin"}})
    assert "weight" in member.answer("crp ~ arm", models={"second": "crp ~ weight"})


@pytest.mark.parametrize(
    "text",
    [
        {"propensity": "arm ~ age"},
        {"models": [{"name": "second", "subset": "age > 50"}]},
        {"models": {"second": "ill ~ age"}},
        {"derived": [{"name": "older", "expression": "age > 50"}]},
    ],
)
def test_a_member_takes_no_expression_of_a_plan_as_text(member, text):
    job = study("ill ~ arm")
    job.algorithm.parameters.update(text)
    assert "only as a tree" in member.answer(job)


def test_the_screen_and_the_audit_log_have_every_model_in_words():
    models = {
        "weighted": {"propensity": "arm ~ older + weight", "estimand": "ATT"},
        "relapse": {"formula": "Surv(days, end) ~ arm", "positive": "relapse", "competing": "death", "times": 60},
        "score": {"formula": "ill ~ age", "validation": {"coefficients": {"(Intercept)": -1, "age": 0.025}}},
    }
    job = study("ill ~ arm", derived={"older": "age >= 50"}, models=models)
    audited = POLICY.audit_fields(job)
    texts = [" ".join(POLICY.purpose(job, "", None)), " ".join(POLICY.readable_parameters(job).values())]
    for text in (*texts, audited.analysis["study"]):
        for words in (*models, "older as age >= 50", "arm ~ older + weight", "the treated", "death", "60", "0.025"):
            assert words in text
    assert audited.every_line["outcome"] == "ill, Surv(days, end)"
    assert POLICY.column_use(job).keys == {"ill", "arm", "age", "weight", "days", "end"}

    sent = list(POLICY.sent(job, Consents(small_groups=False, event_times=True, site_estimates=False, quantiles=True)))
    assert len(sent) == len(set(sent))
    for words in ("further model", "balance", "overlap", "censoring", "validation", "effect of arm"):
        assert any(words in line for line in sent)


def test_the_coordinator_foresees_the_consents_of_further_models():
    job = study("ill ~ arm", models={"times": "Surv(days, ill) ~ arm", "others": {"subset": ".site != 'north'"}})
    consents = Consents(small_groups=False, event_times=False, site_estimates=False, quantiles=True)
    terms = SiteTerms(
        has_policy_file=True,
        trainers=(),
        algorithms=(),
        bases={},
        data={"patients": DataTerms(format="table", holds_examples=False, label=None)},
        record_privacy=frozenset(),
        demands_secure_sums=True,
        consents=consents,
    )
    times, others = (objection.message for objection in POLICY.foreseen_objections(job, terms))
    assert "allowEventTimes" in times
    assert times.endswith("'times')")
    assert "allowSiteEstimates" in others
