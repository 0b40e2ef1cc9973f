"""Allowed changes to an existing job: one table for both the pure function and the CRD rules."""

from dataclasses import dataclass, field
from typing import Any

from pydantic import ValidationError

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.changes import immutable_changes
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.gpus import gpu_contradictions

GROUP = {"name": "a", "replicas": 5, "maxReplicas": 8}
OWN = {"name": "b", "replicas": 2, "trainer": "my.module:Trainer", "data": {"path": "/b"}}
WITH_OWN_DATA = {"name": "b", "replicas": 2, "data": {"name": "mnist", "partition": {"scheme": "IID"}}}
REPARTITION = "further clients would repartition the data; add a group whose data have their own name"
PARTITIONED = {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}}
ORIGIN = {"name": "mlp", "initFrom": {"federatedJob": {"name": "earlier", "checkpoint": "Round", "round": 3}}}
OTHER_ORIGIN = {"name": "mlp", "initFrom": {"federatedJob": {"name": "earlier", "checkpoint": "Round", "round": 4}}}
FAKE_GPUS = {"clientGroups": [{**GROUP, "device": "CPU"}]}
SUSPENDED = {"suspend": True, "clientGroups": [GROUP]}


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """A change of the smallest spec, whose only group is `GROUP`."""

    before: dict[str, Any] = field(default_factory=dict)
    """Fields of the old spec; None removes one."""
    after: dict[str, Any]
    """Fields of the new spec, merged over the old ones."""
    refused: str = ""
    """The expected error, or empty if the change is allowed."""

    @property
    def old(self) -> dict[str, Any]:
        """The fields before."""
        return {"clientGroups": [GROUP], **self.before}

    @property
    def new(self) -> dict[str, Any]:
        """The fields after."""
        return {**self.old, **self.after}

    def __str__(self) -> str:
        return self.refused or f"{self.after} is fine"


def members(*names: str) -> dict[str, Any]:
    """Build a group of members with room for one more."""
    return {"name": "a", "external": {"minClients": 3, "members": [*names]}}


def sites(*names: str, federation: str = "heart") -> dict[str, Any]:
    """Build the groups of a job in a federation."""
    return {"clientGroups": [{"name": "a", "external": {"federation": federation, "members": [*names]}}]}


def with_script(**fields: Any) -> dict[str, Any]:
    """Build a job whose clients read their own data."""
    group = {"name": "a", "replicas": 2, "trainer": "train.py", **fields}
    return {"model": {"name": "own"}, "data": None, "clientGroups": [group]}


def with_nodes(**fields: Any) -> dict[str, Any]:
    """Build a suspended job whose clients have two nodes."""
    return {**with_script(**{"nodes": 2, **fields}), "suspend": True}


ALLOWED = (
    Change(before=with_nodes(), after=with_nodes(gpus=1)),
    Change(before=with_nodes(torchrunProcesses=2, gpus=2), after=with_nodes(torchrunProcesses=2, gpus=4)),
    Change(
        before=with_nodes(),
        after={"clientGroups": [*with_nodes()["clientGroups"], *with_nodes(name="b", nodes=4, gpus=8)["clientGroups"]]},
    ),
    Change(before=sites(), after={"rounds": 9}),
    Change(after={"suspend": True}),
    Change(after={"rounds": 9}),
    Change(after={"rounds": 1}),
    Change(after={"objective": None}),
    Change(after={"objective": {"metric": "loss", "mode": "Min"}, "stop": {"patienceRounds": 3}}),
    Change(before={"objective": {"metric": "loss", "mode": "Min"}}, after={"objective": None}),
    Change(before={"objective": {"metric": "loss", "mode": "Min"}}, after={"stop": {"target": 0.5}}),
    Change(before={"stop": {"minDelta": 0.5}}, after={"stop": None}),
    Change(after={"serve": {"replicas": 1}}),
    Change(after={"roundPolicy": {"deadlineSeconds": 5}}),
    Change(after={"startupDeadlineSeconds": 5}),
    Change(after={"activeDeadlineSeconds": 5}),
    Change(before={"activeDeadlineSeconds": 5}, after={"activeDeadlineSeconds": None}),
    Change(after={"ttlSecondsAfterFinished": 0}),
    Change(after={"evaluation": {"deadlineSeconds": 5}}),
    Change(after={"clientGroups": [{**GROUP, "replicas": 8}]}),
    Change(after={"clientGroups": [{**GROUP, "replicas": 1}]}),
    Change(before={"clientGroups": [members("a")]}, after={"clientGroups": [members("a", "b")]}),
    Change(after={"training": {"epochs": 2, "learningRate": 0.5, "learningRateSchedule": {"name": "Cosine"}}}),
    Change(after={"training": {"localSteps": 2}}),
    Change(after={"clientGroups": [{**GROUP, "training": {"localSteps": 6}}]}),
    Change(before=with_script(), after=with_script(args=["--rate=2"])),
    Change(before=with_script(), after=with_script(replicas=3, maxReplicas=4)),
    Change(after={"clientGroups": [GROUP, WITH_OWN_DATA]}),
    Change(after={"aggregator": {"storage": {"keepEveryRounds": 5}}}),
    Change(after={"seed": 0, "roundPolicy": {"overSelect": 0}}),  # setting the default explicitly is not a change
    Change(before={"model": ORIGIN}, after={"model": ORIGIN, "suspend": True}),
    Change(before=SUSPENDED, after={"clientGroups": [{**GROUP, "image": "x", "gpus": 1, "template": {"spec": {}}}]}),
    Change(before=SUSPENDED, after={**FAKE_GPUS, "evaluation": {"gpus": 1, "template": {}}}),
    Change(before=SUSPENDED, after={"aggregator": {"template": {}}}),
    Change(before=SUSPENDED, after={"suspend": False, **FAKE_GPUS}),  # changed and resumed at once
)
"""Changes that are allowed."""

OWN_STRATEGY = {"name": "Own", "parameters": {"mu": 0.5, "deep": {"er": [1, 2]}}}
REFUSED = (
    Change(
        before=with_nodes(),
        after=with_nodes(nodes=3),
        refused="spec.clientGroups[0].nodes: cannot be changed (2 before, 3 now); for other ranks, start a new job "
        "from this one's model with spec.model.initFrom",
    ),
    Change(
        before=with_nodes(gpus=2),
        after=with_nodes(gpus=4),
        refused="spec.clientGroups[0].gpus: cannot be changed, since it sets the number of ranks, and each has stored "
        "its own shard",
    ),
    Change(
        before={"clientGroups": [{**GROUP, "training": {"localSteps": 5}}]},
        after={"clientGroups": [{**GROUP, "training": {"localSteps": 5, "batchSize": 6}}]},
        refused="spec.clientGroups[0].training.batchSize: cannot be changed; localSteps and epochs can",
    ),
    Change(
        before=sites(),
        after=sites("north"),
        refused="spec.clientGroups[0].external.members: cannot be changed in a federation, whose sites approve the "
        "list; start a new job",
    ),
    Change(
        before=sites(),
        after=sites(federation="lung"),
        refused='spec.clientGroups[0].external.federation: cannot be changed ("heart" before, "lung" now)',
    ),
    Change(
        before={"strategy": OWN_STRATEGY},
        after={"strategy": {**OWN_STRATEGY, "parameters": {"mu": 0.5, "deep": {"er": [1, 3]}}}},
        refused="spec.strategy.parameters.deep.er[1]: cannot be changed (2 before, 3 now)",
    ),
    Change(
        before={"strategy": OWN_STRATEGY},
        after={"strategy": {"name": "Own", "parameters": {"mu": 0.5}}},
        refused="spec.strategy.parameters.deep: cannot be changed (a mapping before, not given now)",
    ),
    Change(
        before={"clientGroups": [members("a", "b")]},
        after={"clientGroups": [members("b", "a")]},
        refused="spec.clientGroups[0].external.members: names can only be added at the end: "
        "the position is the client's index",
    ),
    Change(
        before={"code": {"configMap": "first", "digest": f"sha256:{'0' * 64}"}},
        after={"code": {"configMap": "second", "digest": f"sha256:{'0' * 64}"}},
        refused='spec.code.configMap: cannot be changed ("first" before, "second" now)',
    ),
    Change(after={"seed": 1}, refused="spec.seed: cannot be changed (0 before, 1 now)"),
    Change(after={"model": {"name": "cnn"}}, refused='spec.model.name: cannot be changed ("mlp" before, "cnn" now)'),
    Change(
        after={"model": {"name": "mlp", "maxBytes": 5}},
        refused="spec.model.maxBytes: cannot be changed (8589934592 before, 5 now)",
    ),
    Change(
        after={"model": {"name": "mlp", "parameters": {"a": {"b": [1]}}}},
        refused="spec.model.parameters.a: cannot be changed (not given before, a mapping now)",
    ),
    Change(
        before={"model": {"name": "mlp", "parameters": {"a": {"b": 1, "c": 2}}}},
        after={"model": {"name": "mlp", "parameters": {"a": {"b": 1}}}},
        refused="spec.model.parameters.a.c: cannot be changed (2 before, not given now)",
    ),
    Change(after={"model": ORIGIN}, refused="spec.model.initFrom: cannot be changed (not given before, a mapping now)"),
    Change(
        before={"model": ORIGIN},
        after={"model": {"name": "mlp"}},
        refused="spec.model.initFrom: cannot be changed (a mapping before, not given now)",
    ),
    Change(
        before={"model": ORIGIN},
        after={"model": OTHER_ORIGIN},
        refused="spec.model.initFrom.federatedJob.round: cannot be changed (3 before, 4 now)",
    ),
    Change(
        before={"clientGroups": [OWN]},
        after={"data": None},
        refused="spec.data: cannot be changed (a mapping before, not given now)",
    ),
    Change(
        before={"clientGroups": [OWN], "data": None},
        after={"data": {"name": "digits"}},
        refused="spec.data: cannot be changed (not given before, a mapping now)",
    ),
    Change(
        before={"data": {"name": "digits"}},
        after={"data": {"name": "digits", "maxTrainSamples": 5}},
        refused="spec.data.maxTrainSamples: cannot be changed (not given before, 5 now)",
    ),
    Change(
        before={"data": PARTITIONED},
        after={"data": {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.6}}},
        refused="spec.data.partition.alpha: cannot be changed (0.5 before, 0.6 now)",
    ),
    Change(
        before={"data": PARTITIONED},
        after={"data": {"name": "digits"}},
        refused="spec.data.partition: cannot be changed (a mapping before, not given now)",
    ),
    Change(
        after={"training": {"batchSize": 2}}, refused="spec.training.batchSize: cannot be changed (32 before, 2 now)"
    ),
    Change(
        after={"training": {"parameters": {"a": 1}}},
        refused="spec.training.parameters.a: cannot be changed (not given before, 1 now)",
    ),
    Change(
        after={"training": {"optimizer": {"name": "Adam"}}},
        refused='spec.training.optimizer.name: cannot be changed ("SGD" before, "Adam" now)',
    ),
    Change(
        after={"strategy": {"weighting": "Uniform"}},
        refused='spec.strategy.weighting: cannot be changed ("Examples" before, "Uniform" now)',
    ),
    Change(
        after={"roundPolicy": {"clientsPerRound": "50%"}},
        refused='spec.roundPolicy.clientsPerRound: cannot be changed (not given before, "50%" now)',
    ),
    Change(
        before={"roundPolicy": {"clientsPerRound": 5}},
        after={"roundPolicy": {"clientsPerRound": "100%"}},
        refused='spec.roundPolicy.clientsPerRound: cannot be changed (5 before, "100%" now)',
    ),
    Change(
        after={"roundPolicy": {"minReports": 3}},
        refused="spec.roundPolicy.minReports: cannot be changed (not given before, 3 now)",
    ),
    Change(
        before={"roundPolicy": {"minReports": 3}},
        after={"roundPolicy": {}},
        refused="spec.roundPolicy.minReports: cannot be changed (3 before, not given now)",
    ),
    Change(after={"minClients": 3}, refused="spec.minClients: cannot be changed (not given before, 3 now)"),
    Change(
        before={"minClients": 3},
        after={"minClients": None},
        refused="spec.minClients: cannot be changed (3 before, not given now)",
    ),
    Change(after={"joinWaitSeconds": 5}, refused="spec.joinWaitSeconds: cannot be changed (60 before, 5 now)"),
    Change(
        after={"lateJoiners": "Refuse"},
        refused='spec.lateJoiners: cannot be changed ("Accept" before, "Refuse" now)',
    ),
    Change(
        after={"aggregator": {"replicas": 3}}, refused="spec.aggregator.replicas: cannot be changed (1 before, 3 now)"
    ),
    Change(
        after={"aggregator": {"storage": {"size": "2Gi"}}},
        refused='spec.aggregator.storage.size: cannot be changed ("1Gi" before, "2Gi" now)',
    ),
    Change(
        after={"aggregator": {"template": {"a": 1}}},
        refused="spec.aggregator.template: cannot be changed unless the job is suspended "
        "(not given before, a mapping now)",
    ),
    Change(
        after={"evaluation": {"modes": []}},
        refused="spec.evaluation.modes: cannot be changed (1 entries before, 0 entries now)",
    ),
    Change(
        before=FAKE_GPUS,
        after={"evaluation": {"gpus": 1}},
        refused="spec.evaluation.gpus: cannot be changed unless the job is suspended (0 before, 1 now)",
    ),
    Change(
        after={"clientGroups": [{**GROUP, "name": "b"}]},
        refused='spec.clientGroups[0].name: cannot be changed ("a" before, "b" now)',
    ),
    Change(
        after={"clientGroups": [GROUP, {"name": "b", "replicas": 1}]},
        refused=f"spec.clientGroups[1]: cannot be added: {REPARTITION}",
    ),
    Change(
        before={"clientGroups": [GROUP, WITH_OWN_DATA]},
        after={"clientGroups": [GROUP]},
        refused="spec.clientGroups: a group cannot be removed, since rounds name its clients; set its replicas to 0",
    ),
    Change(
        after={"clientGroups": [{**GROUP, "maxReplicas": 9}]},
        refused=f"spec.clientGroups[0].maxReplicas: 9 is more than the 8 clients so far: {REPARTITION}",
    ),
    Change(
        after={"clientGroups": [{**GROUP, "device": "GPU"}]},
        refused='spec.clientGroups[0].device: cannot be changed unless the job is suspended ("Auto" before, "GPU" now)',
    ),
    Change(
        before={"clientGroups": [OWN]},
        after={"clientGroups": [{**OWN, "data": {"path": "/c"}}]},
        refused='spec.clientGroups[0].data.path: cannot be changed ("/b" before, "/c" now)',
    ),
    Change(
        after={"clientGroups": [{**GROUP, "volumeClaimTemplates": [{"a": 1}]}]},
        refused="spec.clientGroups[0].volumeClaimTemplates: cannot be changed (0 entries before, 1 entries now)",
    ),
    Change(
        after={"clientGroups": [{**GROUP, "image": "x"}]},
        refused='spec.clientGroups[0].image: cannot be changed unless the job is suspended (not given before, "x" now)',
    ),
    Change(
        before={"clientGroups": [{**GROUP, "image": "x"}]},
        after={"clientGroups": [GROUP]},
        refused='spec.clientGroups[0].image: cannot be changed unless the job is suspended ("x" before, not given now)',
    ),
    Change(
        after={"clientGroups": [{**GROUP, "gpus": 1}]},
        refused="spec.clientGroups[0].gpus: cannot be changed unless the job is suspended (0 before, 1 now)",
    ),
    Change(
        before={"clientGroups": [{**GROUP, "template": {"spec": {"a": 1}}}]},
        after={"clientGroups": [{**GROUP, "template": {"spec": {"a": 2}}}]},
        refused="spec.clientGroups[0].template.spec.a: cannot be changed unless the job is suspended (1 before, 2 now)",
    ),
    Change(
        before={"clientGroups": [{"name": "a", "replicas": 5}]},
        after={"clientGroups": [{"name": "a", "replicas": 6}]},
        refused=f"spec.clientGroups[0].replicas: 6 is more than the 5 clients so far: {REPARTITION}",
    ),
)
"""Changes that are refused, each for its one reason."""


def refusal(old: dict[str, Any], new: dict[str, Any]) -> str:
    """Return the validation errors for a job's new spec, one per line."""
    try:
        specs = [FederatedJob.from_document(a_document(spec)).spec for spec in (old, new)]
    except ValidationError as error:
        return str(error)
    operators_own = [*gpu_contradictions(specs[1])]  # the CRD has no such rules
    problems = [problem for problem in spec_problems(specs[1]) if problem not in operators_own]
    return "\n".join(map(str, [*problems, *immutable_changes(*specs)]))


def a_document(spec: dict[str, Any], name: str = "x") -> dict[str, Any]:
    """Build a resource with this spec."""
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "FederatedJob", "metadata": {"name": name}, "spec": spec}
