"""The settings that a private job may not have, and the ways in which its privacy could get lost."""

import json

import pytest

import fedjob
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.volumes import VOUCHED_ANNOTATION, VolumeRecord
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.privacy import LAST_APPLIED_ANNOTATION
from fedjob_operator._validation.rules import local_problems, unsupported_on_cluster
from fedjob_operator._validation.volumes import mismatch
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import CLUSTER, a_job, of_type, seen, settled
from tests.unit.operator.api_samples import document, job

SUMS = {"secureAggregation": {}}
RECORDS = {"differential": {"unit": "Record", "noiseMultiplier": 1, "maxEpsilon": 4}}
CLIENTS = {"differential": {"unit": "Client", "noiseMultiplier": 1, "maxEpsilon": 8}}
UNIFORM = {"weighting": "Uniform"}
AGE, SEX = {"name": "age", "mean": 50, "scale": 10}, {"name": "sex", "categories": ["f", "m"]}
FLOWER = {"trainer": "fedjob_client.flower:App"}


def clients(count, **fields):
    return {"clientGroups": [{"name": "clients", "replicas": count, **fields}]}


def table(privacy, model="logistic", columns=(AGE, SEX), **parameters):
    given = {"label": "ill", "positive": [1] if model == "logistic" else None, **parameters}
    return {
        "model": {"name": model},
        "data": {"name": "table", "parameters": {name: value for name, value in given.items() if value is not None}},
        "privacy": {**privacy, **({"columns": list(columns)} if columns else {})},
    }


def problems(**fields):
    spec = job(**fields).spec
    return [str(problem) for problem in spec_problems(spec) or unsupported_on_cluster(spec)]


@pytest.mark.parametrize(
    "fields",
    [
        {"privacy": {"tls": False}},
        {"privacy": {"tls": True}, "strategy": {"name": "Median"}, "clientPods": "PerRound"},
        {"privacy": SUMS, **clients(3)},
        {"privacy": SUMS, **clients(100), "evaluation": {"modes": ["Clients"]}},
        {"privacy": SUMS, **clients(5, clientsPerPod=2)},
        {"privacy": SUMS, **clients(1000), "roundPolicy": {"clientsPerRound": 90, "overSelect": 10}},
        {"privacy": SUMS, "clientGroups": [{"name": "a", "replicas": 1}, {"name": "b", "external": {"minClients": 2}}]},
        {"privacy": SUMS, **clients(3, **FLOWER)},
        {"privacy": RECORDS, "strategy": {"name": "Median"}, **clients(1)},
        {"privacy": RECORDS, "model": {"name": "cnn"}, **clients(3, trainer="own:Net")},
        {"privacy": CLIENTS, "strategy": {**UNIFORM, "parameters": {"clipNorm": 1}}},
        {"privacy": CLIENTS, "strategy": UNIFORM, "aggregator": {"replication": {"ack": "None"}}},
        {
            **table(SUMS, columns=[{"name": "age"}], classWeights="Balanced", missing="Drop"),
            "strategy": {"name": "Newton"},
        },
        table(SUMS, "linear", label=True),
        table(SUMS, "cox", label=None, time="days", event="died"),
        table(RECORDS, "linear", [AGE, {"name": "Ill", "mean": 0, "scale": 1}]),
        {**table(CLIENTS, missing="Drop"), "strategy": UNIFORM, "evaluation": {"data": {"path": "/public.csv"}}},
        {**table(RECORDS, heldOut=0), "evaluation": {"modes": []}},
    ],
)
def test_these_are_accepted(fields):
    assert problems(**fields) == []


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"privacy": SUMS, "strategy": {"name": "Median"}}, "spec.strategy.name: Median compares single updates"),
        ({"privacy": SUMS, **clients(2)}, "spec.clientGroups: have 2 parties, but secure aggregation needs 3"),
        ({"privacy": SUMS, **clients(6, clientsPerPod=3)}, "spec.clientGroups: have 2 parties"),
        ({"privacy": SUMS, "roundPolicy": {"minReports": 2}}, "spec.roundPolicy.minReports: 2, but"),
        ({"privacy": SUMS, "roundPolicy": {"clientsPerRound": "40%"}}, "spec.roundPolicy.clientsPerRound: 2, but"),
        ({"privacy": SUMS, **clients(5, maxReplicas=101)}, "spec.clientGroups: a round could have 101 parties"),
        (
            {"privacy": SUMS, **clients(200), "roundPolicy": {"clientsPerRound": 100, "overSelect": 1}},
            "spec.clientGroups: a round could have 101 parties",
        ),
        (
            {
                "privacy": SUMS,
                **clients(101),
                "roundPolicy": {"clientsPerRound": 5},
                "evaluation": {"modes": ["Clients"]},
            },
            "spec.clientGroups: an evaluation by clients could have 101",
        ),
        (
            {**table(SUMS), **clients(101), "roundPolicy": {"clientsPerRound": 5}, "evaluation": {"modes": []}},
            "spec.clientGroups: the data check of tables could have 101",
        ),
        (
            {"privacy": SUMS, **clients(8, clientsPerPod=2), "roundPolicy": {"clientsPerRound": 6, "overSelect": 1}},
            "spec.roundPolicy.overSelect: is not possible",
        ),
        (
            {"privacy": SUMS, **clients(3, **FLOWER), "model": {"name": "app", "parameters": {"stage": 1}}},
            "spec.privacy: a Flower app's ServerApp reads each reply",
        ),
        ({"privacy": RECORDS, "model": {"name": "cnn"}}, "spec.model.name: cnn has no gradients per example"),
        ({"privacy": RECORDS, **clients(3, **FLOWER)}, "spec.clientGroups[0].trainer: a Flower app"),
        ({"privacy": CLIENTS, "strategy": {**UNIFORM, "name": "Median"}}, "spec.strategy.name: Median takes no mean"),
        (
            {"privacy": CLIENTS, "strategy": {**UNIFORM, "parameters": {"clipNorm": 2}}},
            "spec.strategy.parameters.clipNorm: 2",
        ),
        (
            {"privacy": CLIENTS, "strategy": UNIFORM, "aggregator": {"replicas": 3, "replication": {"ack": "None"}}},
            "spec.aggregator.replication.ack: None",
        ),
        (
            {"privacy": CLIENTS, "strategy": UNIFORM, "evaluation": {"modes": ["Evaluator", "Clients"]}},
            "spec.evaluation.modes: has Clients",
        ),
        ({**table(CLIENTS), "strategy": UNIFORM}, "spec.evaluation.modes: the clients would evaluate"),
        ({"privacy": {**SUMS, "columns": [AGE]}}, "spec.privacy.columns: are only for the data set table"),
        (table(SUMS, columns=()), "spec.privacy.columns: missing"),
        (table(SUMS, columns=[AGE, {"name": " Age"}]), 'spec.privacy.columns: " Age" is listed twice'),
        (table(SUMS, columns=[{**SEX, "categories": ["f", "F"]}]), 'spec.privacy.columns[0].categories: "F" is listed'),
        (table(SUMS, columns=[{**SEX, "mean": 0}]), "spec.privacy.columns[0].mean: is only for numbers"),
        (table(SUMS, columns=[AGE, {"name": "ill"}]), 'spec.privacy.columns: "ill" is the label, not an input'),
        (table(SUMS, label=None), "spec.data.parameters.label: missing"),
        (table(SUMS, label=3), "spec.data.parameters.label: 3 is a number"),
        (table(SUMS, "cox", label=None, time="days"), "spec.data.parameters.event: missing"),
        (table(SUMS, "mlp"), "spec.data.parameters.classes: missing"),
        (table(RECORDS, columns=[{"name": "age", "mean": 0}]), 'spec.privacy.columns[0]: "age" has no scale'),
        (table(RECORDS, "linear"), 'spec.privacy.columns: the label "ill" is missing'),
        (table(RECORDS, classWeights="Balanced"), "spec.data.parameters.classWeights: Balanced needs exact counts"),
        (table(RECORDS, heldOut=0), "spec.data.parameters.heldOut: 0, so the clients would send exact metrics"),
        (
            {**table(RECORDS), **clients(3, data={"parameters": {"missing": "Drop"}})},
            "spec.clientGroups[0].data.parameters.missing: Drop",
        ),
        (table(RECORDS, "cox", label=None, time="days", event="died"), "spec.model.name: cox has no gradients"),
        ({**table(RECORDS), "strategy": {"name": "Newton"}}, "spec.strategy.name: Newton needs exact sums"),
    ],
)
def test_each_of_these_has_its_one_problem(fields, expected):
    (problem,) = problems(**fields)
    assert problem.startswith(expected)


def test_a_local_run_may_have_many_clients_if_it_can_pack_them():
    assert local_problems(job(privacy=SUMS, **clients(1000))) == []
    for fields in (
        clients(1000, clientsPerPod=1),
        {**clients(1000), "roundPolicy": {"clientsPerRound": 500, "overSelect": 1}},
    ):
        (problem,) = local_problems(job(privacy=SUMS, **fields))
        assert "takes at most 100" in problem.message


@pytest.mark.parametrize("where", [{"platform": CLUSTER}, {}], ids=["cluster", "local"])
def test_the_operator_starts_no_pod_for_such_a_job(where):
    refused, decision = settled(a_job().clients(2).having(privacy=SUMS), seen().checked(), **where)
    assert (refused.status.reason, of_type(decision, CreatePod)) == (Reason.INVALID_SPEC, [])
    assert "have 2 parties" in refused.status.message


def applied(**spec):
    return json.dumps({"spec": spec})


def test_a_job_whose_privacy_was_dropped_is_refused_also_after_its_start():
    for builder in (a_job(), a_job().committed(1)):
        pruned = builder.annotated(LAST_APPLIED_ANNOTATION, applied(privacy=SUMS))
        refused, decision = settled(pruned, seen().checked(), platform=CLUSTER)
        assert (refused.status.reason, of_type(decision, CreatePod)) == (Reason.INVALID_SPEC, [])
        assert "the cluster dropped it" in refused.status.message


@pytest.mark.parametrize("name", ["secureAggregation", "differential"])
def test_a_protection_without_a_value_is_refused(name):
    given = {"tls": True, name: None}
    with pytest.raises(fedjob.ManifestError, match=rf"spec\.privacy\.{name}: has no value"):
        fedjob.Job.from_dict(document(privacy=given))
    pruned = a_job().having(privacy={"tls": True}).annotated(LAST_APPLIED_ANNOTATION, applied(privacy=given))
    for builder, words in ((pruned, f"{name}: has no value"), (a_job().having(privacy={}), "turns nothing on")):
        refused, decision = settled(builder, seen().checked(), platform=CLUSTER)
        assert (refused.status.reason, of_type(decision, CreatePod)) == (Reason.INVALID_SPEC, [])
        assert words in refused.status.message


@pytest.mark.parametrize(
    "text", [applied(privacy=None), applied(privacy={}), applied(model={"name": "privacy"}), '"privacy"', '{"privacy"']
)
def test_other_annotations_do_not_hold_a_job_up(text):
    started, _ = settled(a_job().annotated(LAST_APPLIED_ANNOTATION, text), seen().checked(), platform=CLUSTER)
    assert started.status.layout


def continued(old, new, *, is_large=False, **storage):
    """Return why a job with the privacy ``new`` may not continue a volume of one with ``old``."""
    fields = {"model": {"name": "mlp", "parameters": {"large": "x" * 200_000 * is_large}}}
    volume = KeptVolume(claims=("kept",), job="job", job_uid="uid")
    record = VolumeRecord(volume=volume, namespace="default", spec=job(privacy=old, **fields).spec)
    claim = {"metadata": {"name": "kept", "annotations": {VOUCHED_ANNOTATION: "job"}}}
    later = job(privacy=new, aggregator={"storage": {"continueFrom": "kept", **storage}}, **fields)
    return mismatch(later, claim, VolumeRecord.model_validate_json(record.text()))


@pytest.mark.parametrize("is_large", [False, True], ids=["recorded", "vouched"])
def test_a_volume_is_continued_only_with_its_privacy(is_large):
    more = {"differential": {**RECORDS["differential"], "maxEpsilon": 5}}
    assert continued(RECORDS, RECORDS, is_large=is_large) is None
    assert continued(None, None, is_large=is_large) is None
    for old, new in ((RECORDS, None), (None, RECORDS), (RECORDS, more), (SUMS, {"tls": True})):
        assert "spec.privacy" in continued(old, new, is_large=is_large)


def test_a_reader_cannot_claim_privacy_that_the_models_did_not_have():
    assert continued(RECORDS, None, readOnly=True) is None
    assert continued(RECORDS, RECORDS, readOnly=True) is None
    assert "no spec.privacy" in continued(None, RECORDS, readOnly=True)
