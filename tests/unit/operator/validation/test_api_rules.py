"""Spec validation; the corpus in tests/data/manifests has a file for each cross-field rule."""

import pytest

from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.volumes import VolumeRecord
from fedjob_operator._validation.changes import immutable_changes
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_operator._validation.rules import local_notes, local_problems, unsupported_on_cluster
from fedjob_protocol._registry.builtin import DATA_SETS, STRATEGIES
from tests.unit.operator.api_samples import job, spec


def lines(**fields):
    return [str(problem) for problem in spec_problems(spec(**fields))]


def test_groups_without_counts_cause_no_spurious_problems():
    assert lines(clientGroups=[{"name": "a"}], roundPolicy={"clientsPerRound": 3}, minClients=2) == [
        "spec.clientGroups[0].replicas: missing; a group needs replicas, unless it is external"
    ]


def test_clients_of_external_groups_count():
    groups = [{"name": "a", "replicas": 1}, {"name": "b", "external": {"minClients": 3}}]
    assert lines(clientGroups=groups, roundPolicy={"clientsPerRound": 4}) == []
    assert lines(clientGroups=groups, roundPolicy={"clientsPerRound": 5}) == [
        "spec.roundPolicy.clientsPerRound: 5 is more than the number of clients (4)"
    ]


def test_an_external_group_has_no_pod_settings():
    pods = {"replicas": 1, "maxReplicas": 2, "volumeClaimTemplates": [{}], "template": {}}
    at_sites = {"image": "x", "gpus": 1}
    found = lines(clientGroups=[{"name": "a", "external": {}, **pods, **at_sites}])
    refusal = "is not allowed for external groups"
    exception = "except those of a federation without a project"
    assert found == [
        *(f"spec.clientGroups[0].{name}: {refusal}" for name in pods),
        *(f"spec.clientGroups[0].{name}: {refusal}, {exception}" for name in at_sites),
    ]


def test_a_checkpoint_by_round_may_be_round_zero():
    origin = {"federatedJob": {"name": "a", "checkpoint": "Round", "round": 0}}
    assert lines(model={"name": "mlp", "initFrom": origin}) == []


# Built-in models and data sets, before a client is started

CLIENTS = {"name": "clients", "replicas": 2}
OWN = {"name": "own", "replicas": 1, "trainer": "mine:Trainer"}


def problems(**fields):
    return [str(problem) for problem in builtin_problems(spec(**{"clientGroups": [CLIENTS], **fields}))]


def a_group(**data):
    return {**CLIENTS, "data": data}


def test_a_valid_job_has_no_problems():
    assert problems() == []
    assert problems(model={"name": "cnn", "parameters": {"channels": [8, 16], "kernelSize": 3}}) == []
    assert problems(data={"name": "csv", "path": "a.csv", "parameters": {"image": [8, 8, 1], "scale": 255}}) == []


@pytest.mark.parametrize(
    ("fields", "line"),
    [
        (
            {"model": {"name": "mlp", "parameters": {"hiddenSize": [3]}}},
            'spec.model.parameters.hiddenSize: unknown field; did you mean "hiddenSizes"?',
        ),
        ({"model": {"name": "cnn", "parameters": {"kernelSize": 4}}}, "spec.model.parameters.kernelSize: "),
        (
            {"data": {"name": "synthetic-linear", "parameters": {"numSamples": 0}}},
            "spec.data.parameters.numSamples: 0 is less than 1",
        ),
        (
            {"clientGroups": [CLIENTS | {"name": "other"}, a_group(parameters={"x": 1})]},
            "spec.clientGroups[1].data.parameters.x: unknown field",
        ),
        (
            {"clientGroups": [a_group(name="npz", path="a.npz", parameters={"classes": 1})]},
            "spec.clientGroups[0].data.parameters.classes: 1 is less than 2",
        ),
        (
            {"evaluation": {"data": {"parameters": {"x": 1}}}},
            "spec.evaluation.data.parameters.x: unknown field",
        ),
    ],
)
def test_wrong_parameters_are_named_with_their_path(fields, line):
    (only,) = problems(**fields)
    assert only.startswith(line)


def test_parameters_that_no_client_reads_may_be_anything():
    wrong = {"model": {"name": "mlp", "parameters": {"x": 1}}, "data": {"name": "digits", "parameters": {"x": 1}}}
    assert problems(**wrong, clientGroups=[OWN]) == []
    replaced = a_group(name="digits")
    by_clients = {"modes": ["Clients"]}
    given = {"name": "digits", "parameters": {"x": 1}}
    assert problems(data=given, clientGroups=[replaced], evaluation=by_clients) == []
    (problem,) = problems(data=given, clientGroups=[replaced])
    assert problem.startswith("spec.data.parameters.x: unknown field"), "the evaluator reads them"


def test_external_clients_may_use_any_data_set_name():
    outside = {"name": "outside", "external": {"minClients": 2}}
    patients, by_clients = {"name": "patients"}, {"modes": ["Clients"]}
    assert problems(data=patients, clientGroups=[outside], evaluation=by_clients) == []
    assert problems(clientGroups=[CLIENTS, {**outside, "data": patients}]) == []
    (problem,) = problems(data=patients, clientGroups=[outside])
    assert problem.startswith('spec.data.name: the evaluator has no data "patients", only the clients have')
    assert problems(data={"name": "digits", "parameters": {"x": 1}}, clientGroups=[a_group(path="there")]) != []


# Specs that this operator release rejects before creating a pod


def refused_on_cluster(**fields):
    return [problem.path for problem in unsupported_on_cluster(spec(**fields))]


def test_a_cluster_supports_pods_claims_and_suspension():
    claim = {"claim": {"name": "models", "path": "a.safetensors"}}
    group = {"name": "clients", "replicas": 2, "gpus": 1, "image": "mine:1", "template": {"spec": {}}}
    assert refused_on_cluster(suspend=True, clientGroups=[group], model={"name": "mlp", "initFrom": claim}) == []


@pytest.mark.parametrize(
    ("path", "clients_per_pod", "is_refused"),
    [
        ("site-$(FEDJOB_CLIENT_INDEX)", 2, True),
        ("$$$(FEDJOB_CLIENT_NAME)", 2, True),
        ("$(FEDJOB_CLIENT_INDEX)", 1, False),
        ("$$(FEDJOB_CLIENT_INDEX)", 2, False),
        ("$(FEDJOB_CLIENT_GROUP)", 2, False),
    ],
)
def test_the_template_of_a_host_cannot_refer_to_one_client(path, clients_per_pod, is_refused):
    container = {"name": "client", "volumeMounts": [{"name": "data", "mountPath": "/data", "subPathExpr": path}]}
    group = {"name": "a", "replicas": 4, "clientsPerPod": clients_per_pod}
    groups = [{**group, "template": {"spec": {"containers": [container]}}}]
    assert refused_on_cluster(clientGroups=groups) == ["spec.clientGroups[0].clientsPerPod"] * is_refused
    assert local_problems(job(clientGroups=groups)) == []


def test_clients_per_pod_is_fixed_on_a_cluster_and_absent_from_the_records_of_other_jobs():
    old, new = (
        spec(suspend=True, clientGroups=[{"name": "a", "replicas": 4, **own}]) for own in ({}, {"clientsPerPod": 2})
    )
    assert [problem.path for problem in immutable_changes(old, new)] == ["spec.clientGroups[0].clientsPerPod"]
    text = VolumeRecord(volume=KeptVolume(claims=("c",), job="j", job_uid="u"), namespace="n", spec=old).text()
    assert "clientsPerPod" not in text
    assert immutable_changes(VolumeRecord.model_validate_json(text).spec, old) == []


def test_a_custom_image_may_have_other_models_and_data_sets():
    own = {"model": {"name": "resnet"}, "data": {"name": "scans"}}
    group = {"name": "clients", "replicas": 2}
    assert refused_on_cluster(**own, clientGroups=[{**group, "image": "mine:1"}]) == []
    assert refused_on_cluster(**own, clientGroups=[group]) == ["spec.model.name", "spec.data.name"]


def test_a_custom_strategy_requires_an_aggregator_image_in_the_manifest():
    own = {"strategy": {"name": "GeometricMedian", "parameters": {"anything": [1]}}}
    image = {"spec": {"containers": [{"name": "aggregator", "image": "mine:1"}]}}
    other = {"spec": {"containers": [{"name": "sidecar", "image": "mine:1"}, {"name": "aggregator"}]}}
    assert refused_on_cluster(**own, aggregator={"template": image}) == []
    for template in (other, {}, {"spec": {"containers": "none"}}):
        assert refused_on_cluster(**own, aggregator={"template": template}) == ["spec.strategy.name"]


# Settings that `fedjob run` rejects or ignores

NO_DATA_SET = f'"x" is not built in; available: {", ".join(sorted(DATA_SETS))}'


def refused(**fields):
    return [str(problem) for problem in local_problems(job(**fields))]


def group(**fields):
    return {"clientGroups": [{"name": "a", "replicas": 5, **fields}]}


@pytest.mark.parametrize(
    ("fields", "line"),
    [
        (
            {"model": {"name": "mlp", "initFrom": {"claim": {"name": "a", "path": "b"}}}},
            "spec.model.initFrom.claim: is only for clusters; use file or federatedJob",
        ),
        (
            {"strategy": {"name": "fedavg"}},
            (
                'spec.strategy.name: "fedavg" is not built in; did you mean "FedAvg"?; available: '
                f"{', '.join(STRATEGIES)}"
            ),
        ),
        (
            {"training": {"learningRateSchedule": {"name": "Step", "parameters": {"gamma": 0.5}}}},
            "spec.training.learningRateSchedule.parameters.everyRounds: missing",
        ),
        (
            {"training": {"learningRateSchedule": {"name": "Constant", "parameters": {"gamma": 0.5}}}},
            "spec.training.learningRateSchedule.parameters.gamma: unknown field; known are none",
        ),
        (
            {"training": {"learningRateSchedule": {"name": "Cosine", "parameters": {"minLearningRate": 1}}}},
            "spec.training.learningRateSchedule.parameters.minLearningRate: 1 is more than learningRate (0.1)",
        ),
        (
            {"training": {"optimizer": {"parameters": {"momentun": 0.9}}}},
            'spec.training.optimizer.parameters.momentun: unknown field; did you mean "momentum"?',
        ),
        ({"data": {"name": "x"}}, f"spec.data.name: {NO_DATA_SET}"),
        (group(data={"name": "x"}), f"spec.clientGroups[0].data.name: {NO_DATA_SET}"),
        ({"evaluation": {"data": {"name": "x"}}}, f"spec.evaluation.data.name: {NO_DATA_SET}"),
    ],
)
def test_unsupported_local_settings_are_rejected_in_one_line(fields, line):
    assert refused(**fields) == [line]


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"model": {"name": "mlp", "initFrom": {"file": "start.safetensors"}}},
        {"evaluation": {"modes": []}},
        {"strategy": {"weighting": "Uniform"}},
        {"training": {"optimizer": {"name": "Adam", "parameters": {"beta1": 0, "weightDecay": 1e-4}}}},
        {"training": {"learningRateSchedule": {"name": "Step", "parameters": {"everyRounds": 10.0, "gamma": 1}}}},
        {"training": {"learningRateSchedule": {"name": "Cosine"}}},
        group(device="GPU"),
        group(gpus=1),
        group(gpus=2, device="GPU"),
        group(data={"name": "npz", "path": "a.npz", "partition": {"scheme": "IID"}}),
        {"data": {"name": "digits", "partition": {"scheme": "Shards", "shardsPerClient": 2}}},
        {"data": {"name": "digits", "partition": {"scheme": "ByLabel"}}},
        group(data={"partition": {"scheme": "QuantitySkew", "alpha": 1}}),
        {"data": {"name": "not-used"}, "evaluation": {"modes": []}, **group(data={"name": "npz"})},
    ],
)
def test_supported_local_settings_are_accepted(fields):
    assert refused(**fields) == []


def test_a_custom_trainer_allows_any_names():
    fields = {"model": {"name": "resnet"}, "data": {"name": "scans"}, "training": {"optimizer": {"name": "Lion"}}}
    assert refused(**fields, **group(trainer="a:B")) == []
    mixed = {"clientGroups": [{"name": "a", "replicas": 1, "trainer": "a:B"}, {"name": "b", "replicas": 1}]}
    assert [line.partition(":")[0] for line in refused(**fields, **mixed)] == [
        "spec.model.name",
        "spec.data.name",
        "spec.training.optimizer.name",
    ]


def test_pod_settings_are_noted_and_not_rejected():
    fields = {
        **group(image="x", gpus=1, template={"spec": {}}, volumeClaimTemplates=[{}]),
        "aggregator": {"storage": {"size": "5Gi"}, "template": {"spec": {}}},
        "evaluation": {"gpus": 1, "template": {"spec": {}}},
        "ttlSecondsAfterFinished": 0,
    }
    assert refused(**fields) == []
    assert [str(note) for note in local_notes(job(**fields))] == [
        "spec.clientGroups[0].image: is ignored by `fedjob run`",
        "spec.clientGroups[0].volumeClaimTemplates: is ignored by `fedjob run`",
        "spec.clientGroups[0].template: is ignored by `fedjob run`",
        "spec.aggregator.storage: is ignored by `fedjob run`",
        "spec.aggregator.template: is ignored by `fedjob run`",
        "spec.evaluation.gpus: is ignored by `fedjob run`",
        "spec.evaluation.template: is ignored by `fedjob run`",
        "spec.ttlSecondsAfterFinished: is ignored by `fedjob run`",
    ]


def test_a_plain_job_has_no_notes():
    assert local_notes(job()) == []
