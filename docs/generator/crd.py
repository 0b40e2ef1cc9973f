"""The CustomResourceDefinition, generated from the models of the resource."""

import re
from collections.abc import Iterable
from typing import Any, Final

import yaml
from typing_extensions import override

from fedjob_operator._api.packed_status import PACKED, SOMETIMES_PACKED
from fedjob_operator._api.v1alpha1 import GROUP, KIND, PLURAL, SHORT_NAME, VERSION, FederatedJob
from generator.cel import Validation
from generator.cel_changes import change_rules
from generator.cel_rules import NAME, RULES
from generator.structural import Schema, Structural

NOTICE: Final = "# Made from the code by `make generate`: change the code, not this file.\n"
CRD_NAME: Final = f"{PLURAL}.{GROUP}"

_NOT_PRUNED: Final = {
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
}
_COLUMNS: Final = (
    ("STATE", "string", ".status.phase", "The state of the job in one word.", 0),
    ("ROUNDS", "string", ".status.summary.rounds", "Committed and all rounds.", 0),
    ("CLIENTS", "string", ".status.summary.clients", "Ready and desired clients.", 0),
    (
        "METRIC",
        "string",
        ".status.summary.metric",
        "The metric of the newest evaluation, and at the end of the result.",
        0,
    ),
    ("AGE", "date", ".metadata.creationTimestamp", "Time since the job was created.", 0),
    ("GPUS", "string", ".status.summary.gpus", "Held and requested GPUs.", 1),
    ("ATTEMPT", "integer", ".status.currentRound.attempt", "The attempt at the current round.", 1),
    ("REASON", "string", ".status.reason", "Why the job is in its state.", 0),
    ("WAITING", "string", ".status.summary.waiting", "The sites that do not train, and what each waits for.", 0),
    ("WARNINGS", "string", ".status.summary.warnings", "The names of the job's warnings.", 0),
)
"""Name, type, path, description and priority of each column of `kubectl get`; 1 is for `-o wide` only."""


def custom_resource_definition() -> str:
    """Return the CRD as a manifest for `kubectl apply -f`."""
    return manifest(document())


def manifest(crd: dict[str, Any]) -> str:
    """Return a CRD as YAML."""
    return NOTICE + yaml.dump(crd, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=120)


def document() -> dict[str, Any]:
    """Return the CRD as a dictionary."""
    whole = FederatedJob.model_json_schema(by_alias=True)
    packed = frozenset(f"status.{path}" for path in PACKED | SOMETIMES_PACKED)
    structural = Structural(whole["$defs"], rules=RULES, optional=packed)
    spec = structural.spec("FederatedJobSpec")
    status = _briefly_described(structural.status("FederatedJobStatus"), path="")
    schema = root_schema(whole, spec, status, *change_rules(spec))
    return definition(KIND, PLURAL, schema, _COLUMNS, shortNames=[SHORT_NAME], categories=["all"])


def _briefly_described(node: Schema, path: str) -> dict[str, Any]:
    """Shorten the descriptions in the status, since `kubectl apply` keeps the whole CRD in one annotation."""
    brief = dict(node)
    is_packed = any(f"{path}.".startswith(f".{field}.") for field in PACKED)
    if any(path.startswith(f".{field}.") for field in PACKED):  # only the outermost packed field is described
        brief.pop("description", None)
    elif "description" in node:
        first_sentence, *_ = re.split(r"(?<=\.) (?=[A-Z])", node["description"])
        brief["description"] = "Packed." if is_packed else first_sentence
    if "items" in node:
        items = {key: value for key, value in node["items"].items() if key != "description"}  # the list has one
        brief["items"] = _briefly_described(items, path)
    if "properties" in node:
        fields = node["properties"].items()
        brief["properties"] = {name: _briefly_described(field, f"{path}.{name}") for name, field in fields}
    return brief


def definition(
    kind: str, plural: str, schema: Schema, columns: Iterable[tuple[str, str, str, str, int]], **names: list[str]
) -> dict[str, Any]:
    """Return the CRD of one of our resources."""
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        # Deleting a CRD deletes all its objects, so Argo CD and Flux must not prune it.
        "metadata": {"name": f"{plural}.{GROUP}", "annotations": dict(_NOT_PRUNED)},
        "spec": {
            "group": GROUP,
            "scope": "Namespaced",
            "names": {"kind": kind, "listKind": f"{kind}List", "plural": plural, "singular": kind.lower(), **names},
            "versions": [
                {
                    "name": VERSION,
                    "served": True,
                    "storage": True,
                    "schema": {"openAPIV3Schema": schema},
                    "subresources": {"status": {}},
                    "additionalPrinterColumns": [_column(*column) for column in columns],
                }
            ],
        },
    }


def root_schema(whole: Schema, spec: Schema, status: Schema, *rules: Validation) -> dict[str, Any]:
    """Return the schema of a resource, from the JSON schema of its model and the structural ones of its parts."""
    return {
        "description": whole["description"],
        "type": "object",
        "required": ["spec"],
        "properties": {
            # The API server validates these three itself, for every resource.
            "apiVersion": {"description": whole["properties"]["apiVersion"]["description"], "type": "string"},
            "kind": {"description": whole["properties"]["kind"]["description"], "type": "string"},
            "metadata": {"type": "object", "properties": {"name": {"type": "string"}}},
            "spec": spec,
            "status": status,
        },
        "x-kubernetes-validations": [rule.entry() for rule in (NAME, *rules)],
    }


def _column(name: str, kind: str, path: str, description: str, priority: int) -> dict[str, Any]:
    column = {"name": name, "type": kind, "jsonPath": path, "description": description}
    # The API server omits a 0, so including it would cause a diff on every apply.
    return {**column, "priority": priority} if priority else column


class _Dumper(yaml.SafeDumper):
    """Writes repeated values in full instead of using YAML anchors."""

    @override
    def ignore_aliases(self, data: object) -> bool:
        del data
        return True
