"""Collects evidence for the oracles from a run on the API server."""

import base64
import json
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol.aggregator_api import ROUND_LOG_NAME
from tests.faults.api.run import NAME, Run
from tests.faults.evidence import Evidence, interrupted, lines_of, logged_rounds, printed_weights
from tests.support.cluster.access import Document
from tests.support.cluster.cluster import OWNED
from tests.support.waiting import wait_until

GONE_SECONDS: Final = 30.0
"""Timeout for the garbage collection of a deleted job's objects."""


def gather(run: Run, job: Document) -> Evidence:
    """Delete the job of a settled run and return the evidence.

    Args:
        run: The run.
        job: The resource as it was at the end.
    """
    version = job["metadata"]["resourceVersion"]
    history = run.stage.recorder.history(run.namespace, until=version)
    volume = volume_of(run)
    rounds = tuple(logged_rounds(volume / ROUND_LOG_NAME))
    trainings = lines_of(run.folder / "trainings")
    secrets = dict(chain(_tokens(run), printed_weights(volume)))
    events = run.cluster.events(run.namespace)
    writes = len(run.writes())
    files = [*volume.rglob("*.tmp"), *volume.rglob("*.new")]
    run.cluster.delete(run.namespace, NAME)
    return Evidence(
        status=FederatedJob.from_document(job).status,
        history=history,
        rounds=rounds,
        trainings=Counter((note["client"], note["round"]) for note in trainings),
        died=interrupted(trainings, run.harmed, rounds),
        writes=writes,
        leftovers=(*(str(path.relative_to(volume)) for path in files), *_leftovers(run)),
        texts=dict(_texts(run, events)),
        secrets=secrets,
    )


def volume_of(run: Run) -> Path:
    """Return the aggregator's volume."""
    claims = run.cluster.api.list("persistentvolumeclaims", run.namespace)
    (uid,) = [claim["metadata"]["uid"] for claim in claims if "-aggregator-" in claim["metadata"]["name"]]
    return run.cluster.folder / "node" / "volumes" / str(uid)


def _leftovers(run: Run) -> list[str]:
    with suppress(AssertionError):
        wait_until(lambda: not _owned(run), "the end of what belongs to the job", GONE_SECONDS)
    return _owned(run)


def _owned(run: Run) -> list[str]:
    objects = run.cluster.leftovers(run.namespace, [*OWNED, "persistentvolumeclaims"])
    programs = [pod for pod in run.cluster.programs() if pod[0] == run.namespace]
    return objects + [f"process of {name}" for _, name in programs]


def _texts(run: Run, events: list[Document]) -> Iterator[tuple[str, str]]:
    for path in run.cluster.folder.glob(f"node/pods/{run.namespace}-*/log"):
        yield path.parent.name, path.read_text(encoding="utf-8", errors="replace")
    for number, operator in enumerate(run.operators):
        yield f"operator {number}", operator.log()
    yield "Events", json.dumps([(event["reason"], event["message"]) for event in events])


def _tokens(run: Run) -> Iterator[tuple[str, str]]:
    namespaces = {run.namespace, *(operator.own_namespace for operator in run.operators)}
    for secret in chain.from_iterable(run.cluster.api.list("secrets", namespace) for namespace in sorted(namespaces)):
        for key, value in secret["data"].items():
            plain = base64.b64decode(value)
            name = f"{secret['metadata']['name']} {key}"
            yield f"base64 of {name}", value
            yield name, plain.decode() if plain.isascii() else plain.hex()
