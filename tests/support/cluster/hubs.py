"""Federations on a real API server."""

import yaml

from tests.support.kubectl import condition
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples/35-federation"


def example(name):
    return yaml.safe_load((EXAMPLE / f"{name}.yaml").read_text(encoding="utf-8"))


def a_federation(name="heart", **spec):
    """Fields that are ``None`` are left out."""
    spec = {"url": "https://localhost:9443", "members": ["north", "south"], **spec}
    given = {field: value for field, value in spec.items() if value is not None}
    return {"apiVersion": "fedjob.dev/v1alpha1", "kind": "Federation", "metadata": {"name": name}, "spec": given}


def hub_template(**container):
    return {"spec": {"containers": [{"name": "aggregator", **container}]}}


class Heart:
    """The Federation `heart` of a namespace."""

    def __init__(self, cluster, namespace):
        self.api, self.namespace = cluster.api, namespace

    def create(self, **spec):
        self.api.create("federations", self.namespace, a_federation(**spec), fieldValidation="Strict")

    def change(self, **spec):
        self.api.patch("federations", self.namespace, "heart", {"spec": spec})

    def read(self):
        return self.api.get("federations", self.namespace, "heart")

    def own(self, resource):
        return self.api.find(resource, self.namespace, "heart-hub")

    def pod_uid(self):
        return (pod := self.own("pods")) and pod["metadata"]["uid"]

    def until(self, reason="HubReady", holds=lambda _: True):
        """Wait for a status that describes the present spec."""

        def look():
            found = self.read()
            status = found.get("status", {})
            is_current = status.get("observedGeneration") == found["metadata"]["generation"]
            return is_current and status["reason"] == reason and holds(status) and status

        return wait_until(look, lambda: f"{reason}, but found {self.read().get('status')}")

    def message(self, reason, kind="Ready"):
        return condition(self.until(reason), kind)["message"]

    def until_replaced(self, uid):
        wait_until(lambda: self.pod_uid() not in (None, uid), "another pod")
        return self.until()
