"""An offer that names, converts and describes its columns."""

import re

import numpy as np
import pytest

from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.columns import narrowed
from fedjob_client.errors import ClientError, SettingsError
from fedjob_protocol._tables.summary import Kind, Question
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.survey.pooling import own_preparation
from tests.unit.client.policy.strict_member import ACCEPTED, Member, patients, study, training

AT = np.arange(160)
OWN = f"{__name__}:OwnTrainer"
POLICY = """
data:
  patients:
    name: table
    path: rows.csv
    offer:
      age:
      weight: {from: weight_lb, factor: 0.4536, unit: kg}
      chol: {missingValues: [0]}
      ill: {categories: ["no", yes]}
trainers: [builtin:logistic, builtin:linear, builtin:cox]
statistics: {}
approval: Policy
"""


class OwnTrainer:
    def __init__(self, context):
        self.names = context.load_data().train.names

    init = train = evaluate = predict = print


def policy(folder, text):
    (folder / "rows.csv").touch()
    (folder / "site.yaml").write_text(text, encoding="utf-8")
    return read_site(folder / "site.yaml")


def offering(folder, offer, columns=None, entry=None, **rest):
    entry = {"offer": offer, **(entry or {})}
    return Member(folder, patients() | (columns or {}), entry=entry, trainers=["builtin:logistic", OWN], **rest)


def test_jobs_see_the_columns_after_their_rules(tmp_path):
    rows = patients()
    rows |= {
        "weight_lb": rows.pop("weight"),
        "chol": (AT >= 20) * (150 + AT),
        "ill": np.where(rows["ill"], "Yes", "No"),
    }
    member = Member(tmp_path, rows)
    member.site = policy(tmp_path, POLICY)
    assert [*member.site.data["patients"].offer] == ["age", "weight", "chol", "ill"]
    trainer = member.join(study("ill ~ .")).trainer
    weight = trainer.site.train.table.columns["weight"]
    assert (trainer.num_examples, weight.title) == (140, "kg")
    np.testing.assert_allclose(weight.values, rows["weight_lb"] * 0.4536)


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("Policy", "Policy\nstrict: false", "name any exception that you need"),
        ("unit:", "units:", "offer.weight.units is not known"),
        ("chol:", "AGE:", "'age' is given twice"),
        ('["no", yes]', "[a, b], kind: Number", "cannot have these categories"),
        ('["no", yes]', "[1, yes]", "mean the same"),
        ("name: table", "recode: {Chol: {missing: [1]}}", "both set missing of 'chol'"),
        ("name: table", "label: hiv", "label is 'hiv', which is not offered"),
        ("Policy", "Policy\nrequire: {secureAggregation: {federation: A B}}", "require.secureAggregation.federation: "),
        (
            "Policy",
            "Policy\nrequire: {secureAggregation: {federation: a, alow: []}}",
            "secureAggregation.alow is not known",
        ),
        ("Policy", "Policy\nrequire: {secureAggregation: {federation: a, parties: {}}}", "both federation and parties"),
    ],
)
def test_a_mistake_is_named_as_the_policy_has_it(tmp_path, old, new, problem):
    with pytest.raises(SettingsError, match=re.escape(problem)) as caught:
        policy(tmp_path, POLICY.replace(old, new))
    assert "federationRule" not in str(caught.value)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("terms", "values"),
    [
        ({"kind": "Number"}, np.where(AT % 2, "zebra", "finch")),
        ({"kind": "Category"}, np.array([f"zebra-{at}" for at in AT])),
        ({"kind": "Date"}, AT % 30),
        ({"categories": [0, 1]}, np.where(AT, AT % 2, 9)),
        ({"categories": ["finch"], "allowRare": True}, np.where(AT < 5, "zebra", "finch")),
    ],
)
def test_a_column_that_contradicts_the_policy_is_refused(tmp_path, caplog, terms, values):
    member = offering(
        tmp_path, {"age": {}, "x": terms, "ill": {}}, {"x": values}, statistics={"allowSmallGroups": True}
    )
    (answer,) = {member.answer(job) for job in ("ill ~ x", training(label="ill"), training(categorical=["x"]))}
    assert answer.startswith("offer: column 'x' has another kind or other categories")
    assert "zebra" not in answer
    assert "'x' contradicts" in caplog.text
    assert member.answer("ill ~ age") == ACCEPTED


def test_a_stated_kind_decides_about_codes(tmp_path):
    offer = {"stage": {"kind": "Category"}, "family": {"kind": "Identifier"}, "ill": {}}
    member = offering(tmp_path, offer, {"stage": AT % 3, "family": AT % 40})
    for job in (study("ill ~ stage + cluster(family)"), training(label="ill")):
        assert member.join(job).trainer.site.train.table.columns["stage"].kind is Kind.CATEGORY
    assert "identifiers" in member.answer("ill ~ family")
    assert "identifiers" in member.answer(training(label="ill", numeric=["family"]))


@pytest.fixture
def hiding(tmp_path):
    shares = np.array([f"{at % 37}%" for at in AT])
    entry = {"categorical": ["zebra"], "reference": {"zebra": 1}, "recode": {"zebra": {"missing": [0], "factor": 2}}}
    offer = {"share": {"from": "zebra_pct", "factor": 100}, "ill": {}}
    return offering(tmp_path, offer, {"zebra_pct": shares, "zebra": shares}, entry)


def test_no_kind_of_job_learns_of_other_columns(hiding):
    newton = training(label="ill").model_copy(update=ClientConfig.naming(StrategySettings(name="Newton")))
    for job in (
        study("ill ~ ."),
        training("logistic", label=0),
        newton,
        training(label="ill").model_copy(update={"trainer": OWN}),
    ):
        trainer = hiding.join(job).trainer
        summary = trainer.summary(Question())
        assert "share" in summary.model_dump_json()
        assert not re.search("zebra|ward", summary.model_dump_json())
    trainer.prepare(own_preparation(summary, None))
    assert trainer.names == ("share",)
    with pytest.raises(ClientError, match="it has ill, share; correct"):  # as with report.errors: message
        hiding.join(study("ill ~ wart"))


def test_a_guess_at_a_source_is_answered_like_a_wrong_one(hiding):
    def told(name):
        for job in (study(f"ill ~ {name}"), *(training(label="ill", **{key: [name]}) for key in ("ignore", "numeric"))):
            if (answer := hiding.answer(job)) == ACCEPTED:
                answer = hiding.join(job).trainer.summary(Question()).model_dump_json()
            yield answer.replace(name, "NAME")

    assert [*told("zebra_pct")] == [*told("finch_pct")]
    hiding.write(patients())
    assert hiding.answer("ill ~ share").startswith("data: the site's offer names share, whose column the file lacks")


@pytest.mark.parametrize("entry", [{"offer": ["age", "ward", "ill"], "categorical": ["ward"]}, {}])
def test_a_narrowed_policy_never_offers_more(tmp_path, entry):
    member = Member(tmp_path, entry=entry)
    member.site = narrowed(member.site, "patients", ["AGE", "ill"])
    assert {column.key for column in member.join(study("ill ~ .")).trainer.site.features} == {"age", "ill"}
    member.site = narrowed(member.site, "patients", ["crp"])
    assert "'patients' is not known here" in member.answer("ill ~ crp")
