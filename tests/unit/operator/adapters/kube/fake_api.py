"""An in-memory API server with realistic names, UIDs, versions and errors."""

import copy
from collections import Counter

from fedjob_operator._adapters.kube.documents import Kind, label, meta, name_of, uid_of
from fedjob_operator._adapters.metrics import COUNTERS
from fedjob_protocol._kubernetes.errors import ApiRefusedError, ApiUnavailableError


def absent(what="it"):
    return ApiRefusedError(f"{what} not found", status=404, reason="NotFound")


def conflict(message="the object has been modified"):
    return ApiRefusedError(message, status=409, reason="Conflict")


def field(document, path):
    for part in path.split("."):
        document = document.get(part, {})
    return document


class FakeApi:
    """`KubeClient` without a network.

    Args:
        graceful: Whether a deleted pod stays for a while, as one with a node does.
    """

    _copy = staticmethod(copy.deepcopy)

    def __init__(self, *, graceful=False):
        self.objects = {}
        self.graceful = graceful
        self.calls = []
        self.counts = Counter()
        self.failures = {}
        self._version = 100
        self._uids = 0

    # Test controls

    def fail(self, verb, error, *, times=1):
        """Make the next requests with this verb fail."""
        self.failures.setdefault(verb, []).extend([error] * times)

    def put(self, kind, document):
        """Store an object as an external writer would."""
        return self._store(kind, self._copy(document))

    def find(self, kind, name):
        return next(
            (value for (plural, _, other), value in self.objects.items() if (plural, other) == (kind.plural, name)),
            None,
        )

    def remove(self, kind, name):
        for key in [key for key in self.objects if (key[0], key[2]) == (kind.plural, name)]:
            del self.objects[key]

    # KubeClient

    async def get(self, kind: Kind, namespace, name):
        self._called("get", kind, name)
        held = self.objects.get((kind.plural, namespace, name))
        return None if held is None else self._copy(held)

    async def list(self, kind, namespace, *, labels="", fields="", limit=None):
        self._called("list", kind, labels or fields)
        wanted = dict(part.split("=", 1) for part in labels.split(",") if "=" in part)
        fields = dict(part.split("=", 1) for part in fields.split(",") if part)
        found = [
            self._copy(value)
            for (plural, space, _), value in self.objects.items()
            if plural == kind.plural
            and namespace in (None, space)
            and all(label(value, key) == text for key, text in wanted.items())
            and all(field(value, path) == text for path, text in fields.items())
        ]
        return found[:limit]

    async def list_metadata(self, kind, namespace, *, labels="", page):
        for document in await self.list(kind, namespace, labels=labels):
            yield {"metadata": document["metadata"]}

    async def create(self, kind, namespace, document, *, dry_run=False):
        self._called("dry-run" if dry_run else "create", kind, name_of(document))
        if (kind.plural, namespace, name_of(document)) in self.objects:
            raise ApiRefusedError(
                f"{kind.plural} {name_of(document)!r} already exists", status=409, reason="AlreadyExists"
            )
        if dry_run:
            return document
        metadata = {"namespace": namespace, **meta(document)}
        return self._copy(self._store(kind, self._copy({**document, "metadata": metadata})))

    async def replace(self, kind, namespace, document):
        self._called("update", kind, name_of(document))
        held = self._held(kind, namespace, name_of(document))
        if meta(held)["resourceVersion"] != meta(document).get("resourceVersion"):
            raise conflict()
        return self._copy(self._store(kind, self._copy(document), uid=uid_of(held)))

    async def replace_status(self, kind, namespace, name, status, *, version):
        self._called("patch", kind, name)
        held = self._held(kind, namespace, name)
        if version != meta(held)["resourceVersion"]:
            raise conflict()
        return self._copy(self._store(kind, {**held, "status": self._copy(status)}, uid=uid_of(held)))

    async def patch(self, kind, namespace, name, changes):
        """Merge annotations."""
        self._called("merge", kind, name)
        held = self._held(kind, namespace, name)
        merged = meta(held).get("annotations", {}) | changes["metadata"]["annotations"]
        annotations = {key: value for key, value in merged.items() if value is not None}
        return self._store(kind, {**held, "metadata": {**meta(held), "annotations": annotations}}, uid_of(held))

    async def delete(self, kind, namespace, name, *, uid, grace_seconds=None):
        self._called("delete", kind, name)
        held = self.objects.get((kind.plural, namespace, name))
        if held is None or uid_of(held) != uid:
            return None
        if self.graceful:
            held["metadata"] |= {
                "deletionTimestamp": "2026-01-01T00:00:05Z",
                "deletionGracePeriodSeconds": grace_seconds,
            }
            return self._copy(held)
        return self.objects.pop((kind.plural, namespace, name))

    def _called(self, verb, kind, what):
        self.calls.append((verb, kind.plural, what))
        self.counts[verb, kind.plural] += 1
        waiting = self.failures.get(verb)
        if waiting:
            raise waiting.pop(0)

    def _held(self, kind, namespace, name):
        held = self.objects.get((kind.plural, namespace, name))
        if held is None:
            raise absent(f"{kind.plural} {name!r}")
        return held

    def _store(self, kind, document, uid=None):
        self._version += 1
        if uid is None:
            self._uids += 1
            uid = uid_of(document) or f"uid-{self._uids}"
        document["metadata"] = {**meta(document), "uid": uid, "resourceVersion": str(self._version)}
        self.objects[kind.plural, meta(document).get("namespace"), name_of(document)] = document
        return document


def counting():
    """Return a function that reads how much one of the operator's counters has grown since now."""
    before = [sample for metric in COUNTERS.collect() for sample in metric.samples]

    def grown(name, **labels):
        start = sum(sample.value for sample in before if (sample.name, sample.labels) == (name, labels))
        return (COUNTERS.get_sample_value(name, labels) or 0) - start

    return grown


def unavailable():
    return ApiUnavailableError("no answer")


def refused(message, status=403):
    return ApiRefusedError(message, status=status, reason={403: "Forbidden", 422: "Invalid"}.get(status, ""))
