"""`fedjob server` passes each field of a manifest on to its sessions, refuses it, or names it as one for pods."""

from functools import reduce

import pytest

from fedjob._engine import sessions
from fedjob._engine.sessions import ServerOptions, check_budget, session_job, session_template
from fedjob._errors import ManifestError
from fedjob._manifest.reading import load_manifest
from fedjob_operator._api.problems import field_model, field_names
from fedjob_operator._api.resolve import num_clients
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import dump
from fedjob_protocol._messages.registration import TrainingRequest
from tests.support.builders import a_job
from tests.support.runs import manifest, write_manifest

GROUP = "clientGroups[0]"
NOISE = {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 5}
HONOURED = {
    "rounds": "7",
    "seed": "7",
    "model.name": "mlp",
    "model.parameters": "{hiddenSizes: [9]}",
    "model.exclude": "[b*]",
    "model.maxBytes": "70000",
    "model.initFrom.file": "start.safetensors",
    "model.initFrom.federatedJob": "{name: earlier}",
    "data": "{name: digits, maxTrainSamples: 70, partition: {scheme: IID}}",
    "training": "{epochs: 7, batchSize: 7, learningRate: 0.7}",
    "strategy": "{name: Median}",
    "roundPolicy.clientsPerRound": "2",
    "roundPolicy.overSelect": "1",
    "roundPolicy.minReports": "2",
    "roundPolicy.deadlineSeconds": "7",
    "roundPolicy.maxAttempts": "7",
    "roundPolicy.onQuorumLoss": "Fail",
    "roundPolicy.onSilence": "LeaveOut",
    "minClients": "4",
    "inputs": "[images]",
    "joinWaitSeconds": "7",
    "lateJoiners": "Refuse",
    "startupDeadlineSeconds": "700",
    f"{GROUP}.name": "wards",
    f"{GROUP}.trainer": "own:Net",
    f"{GROUP}.args": "[--fast]",
    f"{GROUP}.torchrunProcesses": "2",
    f"{GROUP}.nodes": "2",
    f"{GROUP}.training": "{localSteps: 7, batchSize: 7}",
    f"{GROUP}.device": "CPU",
    f"{GROUP}.backoffLimit": "7",
    f"{GROUP}.data": "{maxTrainSamples: 70}",
    f"{GROUP}.external.minClients": "7",
    f"{GROUP}.external.members": "[hill, bay]",
    "privacy.tls": "true",
    "privacy.secureAggregation": "{}",
    "privacy.differential": str(NOISE),
    "privacy.columns": "[{name: 2031, categories: [1, 2.5, no]}]",
    "aggregator.replicas": "3",
    "aggregator.replication": "{ack: None}",
    "evaluation.periodRounds": "2",
    "evaluation.initialModel": "true",
    "evaluation.modes": "[Clients]",
    "evaluation.deadlineSeconds": "7",
    "evaluation.data": "{maxTestSamples: 70}",
    "objective": "{metric: accuracy, mode: Max}",
    "stop": "{target: 0.7}",
    "activeDeadlineSeconds": "7",
}
REFUSED = {
    "model.initFrom.claim": "{name: models, path: a}",
    "clientPods": "PerRound",
    "suspend": "true",
    "results": "{url: 's3://bucket'}",
    f"{GROUP}.external.tokenSecretRef": "{name: door}",
    f"{GROUP}.external.federation": "heart",
    f"{GROUP}.external.project": "heart-risk",
}
OF_PODS = {
    f"{GROUP}.replicas": "7",
    f"{GROUP}.maxReplicas": "7",
    f"{GROUP}.clientsPerPod": "2",
    f"{GROUP}.stateless": "true",
    f"{GROUP}.image": "own",
    f"{GROUP}.gpus": "1",
    f"{GROUP}.resources": "{cpu: 2}",
    f"{GROUP}.volumeClaimTemplates": "[{metadata: {name: data}, spec: {}}]",
    f"{GROUP}.template": "{spec: {}}",
    "code": f"{{configMap: code, digest: 'sha256:{'0' * 64}'}}",
    "clientState": "{size: 7Gi}",
    "objectStore": "{secretRef: {name: store}}",
    "aggregator.storage": "{size: 7Gi}",
    "aggregator.template": "{spec: {}}",
    "evaluation.gpus": "1",
    "evaluation.resources": "{cpu: 2}",
    "evaluation.template": "{spec: {}}",
    "ttlSecondsAfterFinished": "7",
    "commonMetadata": "{labels: {team: a}}",
    "managedBy": "example.org/other",
    "serve": "{replicas: 1}",
}


def options(folder, changes, group=None, **given):
    job = manifest(
        "served",
        rounds=4,
        model={"name": "mlp"},
        data={"name": "digits"},
        objective={"metric": "loss", "mode": "Min"},
        roundPolicy={"clientsPerRound": 3},
        clientGroups=[{"name": "sites", **(group or {"external": {"minClients": 5}})}],
    )
    absent = ("folder", "rounds", "replicas", "min_clients", "clients_per_round", "join_wait_seconds", "late_joiners")
    usual = dict.fromkeys(absent) | {"host": "127.0.0.1", "port": 0, "places": 0, "starts_when_ready": False}
    overrides = tuple(f"spec.{field}={value}" for field, value in changes.items())
    return ServerOptions(file=write_manifest(folder, job), overrides=overrides, **usual | given)


def first_session(given):
    template = session_template(given)
    return session_job(template, TrainingRequest(), places=num_clients(template.spec), model=None)


def value_of(job, field):
    spec = dump(job.spec)
    return reduce(dict.get, field.split("."), spec | {GROUP: spec["clientGroups"][0]})


def unlisted(model, prefix=""):
    for name in field_names(model):
        field, part = prefix + name.replace("clientGroups", GROUP), field_model(model, name)
        if field not in HONOURED | REFUSED | OF_PODS:
            yield from unlisted(part, f"{field}.") if part else [field]


def test_every_field_of_the_spec_is_tried():
    remedy = "give it an example in HONOURED if members get it, in REFUSED if the server refuses it, or in OF_PODS"
    assert list(unlisted(FederatedJobSpec)) == [], remedy


@pytest.mark.costly
@pytest.mark.parametrize("field", HONOURED)
def test_a_session_has_the_value_of_the_manifest(tmp_path, field):
    needed = {"privacy.secureAggregation": "{}"} if field == "privacy.columns" else {}
    needed |= {"strategy.weighting": "Uniform"} if field.startswith("privacy.") else {}
    if field.endswith((".args", ".torchrunProcesses", ".nodes")):
        needed = {f"{GROUP}.trainer": "train.py"}
    given = options(tmp_path, needed | {field: HONOURED[field]})
    assert value_of(first_session(given), field) == value_of(load_manifest(given.file, given.overrides), field)


@pytest.mark.parametrize("field", REFUSED)
def test_a_field_that_a_server_cannot_honour_is_refused_by_name(tmp_path, field):
    with pytest.raises(ManifestError, match=field.rpartition(".")[2]):
        session_template(options(tmp_path, {field: REFUSED[field]}))


@pytest.mark.parametrize("field", OF_PODS)
def test_a_field_for_pods_is_named_at_the_start(tmp_path, monkeypatch, field):
    monkeypatch.setattr(sessions, "inform", (said := []).append)
    needed = {f"{GROUP}.trainer": "own:Own"} if field == "evaluation.gpus" else {}
    session_template(options(tmp_path, needed | {field: OF_PODS[field]}, {"replicas": 5}))
    assert f"note: spec.{field}: is ignored by `fedjob server`" in "\n".join(said)


@pytest.mark.parametrize(
    ("changes", "group", "given", "sizes"),
    [
        ({}, None, {}, (5, 3, 3)),
        ({}, None, {"min_clients": 1, "places": 8}, (8, 1, 1)),
        ({"roundPolicy.minReports": 3}, None, {"min_clients": 2}, (5, 2, 3)),
        ({}, {"replicas": 5}, {}, (1, 1, 1)),
        ({"roundPolicy.minReports": 2}, {"replicas": 5}, {}, (2, 2, 2)),
    ],
)
def test_places_clients_and_reports_follow_from_manifest_and_options(tmp_path, changes, group, given, sizes):
    spec = first_session(options(tmp_path, changes, group, **given)).spec
    assert (num_clients(spec), spec.min_clients, spec.round_policy.min_reports) == sizes


def test_an_option_cannot_lower_the_reports_that_the_manifest_demands(tmp_path):
    with pytest.raises(ManifestError, match="minReports: 3, but a round may select only 2"):
        session_template(options(tmp_path, {"roundPolicy.minReports": 3}, clients_per_round=2))


def test_a_second_session_does_not_spend_the_budget_again():
    private = a_job().having(privacy={"differential": NOISE})
    check_budget(private.build(), [private.build(), a_job().committed(2).build()])
    with pytest.raises(ManifestError, match="maxEpsilon: covers one session"):
        check_budget(private.build(), [private.committed(2).build()])
