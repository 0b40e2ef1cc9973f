"""The CustomResourceDefinition of `Federation`, and its reference."""

from typing import Any, Final

from fedjob_operator._api.federation_resource import FEDERATION_KIND, FEDERATION_PLURAL, Federation
from fedjob_operator._api.v1alpha1 import API_VERSION
from generator.cel import FORBIDDEN, Validation
from generator.crd import definition, manifest, root_schema
from generator.markdown import page
from generator.resource import Reference
from generator.structural import Structural

_COLUMNS: Final = (
    ("READY", "string", '.status.conditions[?(@.type=="Ready")].status', "Whether the hub answers.", 0),
    ("SITES", "string", ".status.summary.sites", "Connected and all sites.", 0),
    ("RUNNING", "integer", ".status.summary.running", "Jobs that the sites have admitted.", 0),
    ("WAITING", "integer", ".status.summary.waiting", "Jobs that wait for sites.", 0),
    ("REASON", "string", ".status.reason", "Why the federation is in its state.", 0),
    ("URL", "string", ".spec.url", "The address that sites connect to.", 0),
    ("AGE", "date", ".metadata.creationTimestamp", "Time since the Federation was created.", 0),
    ("VERSION", "string", ".status.hub.version", "The release of the hub.", 1),
)
_RULES: Final = {
    "FederationSpec": (
        Validation(
            rule="self.url.startsWith('https://') || self.insecure",
            message="must begin with https://; for a trial without encryption, set insecure: true",
            field=".url",
        ),
        Validation(
            rule="self.url.matches('^https?://[^/]+/*$') || self.plain || self.behindProxy",
            message="has a path; remove it, or set behindProxy if a proxy takes it off",
            field=".url",
        ),
        Validation(
            rule="!has(self.tlsSecretRef) || self.url.startsWith('https://')",
            message="the hub serves no TLS with an http:// url; use https://",
            field=".tlsSecretRef",
            reason=FORBIDDEN,
        ),
        Validation(
            rule="self.storage == oldSelf.storage",
            message="cannot be changed; to enlarge the volume, edit its claim",
            field=".storage",
            reason=FORBIDDEN,
        ),
    ),
    "HubService": (
        Validation(
            rule="!has(self.nodePort) || self.type != 'ClusterIP'",
            message="needs the type NodePort or LoadBalancer",
            field=".nodePort",
            reason=FORBIDDEN,
        ),
    ),
}


def document() -> dict[str, Any]:
    """Return the CRD as a dictionary."""
    whole = Federation.model_json_schema(by_alias=True)
    structural = Structural(whole["$defs"], rules=_RULES)
    schema = root_schema(whole, structural.spec("FederationSpec"), structural.status("FederationStatus"))
    return definition(FEDERATION_KIND, FEDERATION_PLURAL, schema, _COLUMNS)


def federation_definition() -> str:
    """Return the CRD as a manifest for `kubectl apply -f`."""
    return manifest(document())


def federation() -> str:
    """Return the page of all fields."""
    reference = Reference(Federation.model_json_schema(by_alias=True)["$defs"])
    return page(
        FEDERATION_KIND,
        "A federation is a standing group of sites that join once and take part in many jobs. The Kubernetes resource "
        "`Federation` runs its *hub*, the server that all sites connect to. This page lists the fields of that "
        "resource; [A federation on Kubernetes](../consortium/federation.md) shows how to use it. The "
        "[glossary](../concepts/rounds.md#glossary) explains the terms.",
        f"The manifest begins with `apiVersion: {API_VERSION}` and `kind: {FEDERATION_KIND}`. You may change all "
        "fields except `storage`. A change of `members` or `service` leaves the hub running; any other change "
        "replaces the hub's pod.",
        *reference.sections("spec", "FederationSpec"),
        "The operator writes all fields below `status`.",
        *reference.sections("status", "FederationStatus"),
    )
