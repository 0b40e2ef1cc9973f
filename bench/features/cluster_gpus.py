"""Jobs that compete for a cluster's GPUs, which may be fake. It needs four, and no other job may use them."""

import json
from pathlib import Path
from typing import Any, Final

from bench import ROOT
from bench.features.inputs import group, manifest, sharded_group
from bench.features.namespace import new_namespace
from bench.features.timing import Timer, run

GPUS: Final = 4
ONE_GPU: Final[dict[str, Any]] = {"gpus": 1, "device": "CPU"}


def giving_way(timer: Timer) -> None:
    """A job beside an older one that holds all four GPUs of the cluster, and cannot train."""
    clients = group(is_large=timer.is_large) | ONE_GPU
    with new_namespace() as space:
        code = space.stored_code(clients)
        timer.floor("a job alone: kubectl apply", *space.applied("alone", clients, code=code))
        run(space.apply("greedy", clients | {"replicas": GPUS + 1}, code=code))
        run(space.wait("fj/greedy", f"jsonpath={{.status.summary.clients}}={GPUS}/{GPUS + 1}"))
        timer.time("the other gives way: kubectl apply", *space.applied("modest", clients, code=code))


def kueue(timer: Timer) -> None:
    """The job of `nodes`, with a GPU for each, in the queue of examples/70-kueue. The cluster needs Kueue."""
    client = sharded_group(is_large=timer.is_large) | ONE_GPU
    with new_namespace() as space:
        run(space.kubectl("apply", f"--filename={ROOT / 'examples/70-kueue/queue.yaml'}"))
        code = space.stored_code(client)
        timer.floor("without a queue: kubectl apply", *space.applied("alone", client, code=code))
        file = Path(manifest("queued", client, code=code))
        job = json.loads(file.read_bytes())
        job["metadata"]["labels"] = {"kueue.x-k8s.io/queue-name": "team-a"}
        file.write_text(json.dumps(job))
        apply = space.kubectl("apply", f"--filename={file}")
        timer.time("in the queue: kubectl apply", apply, *space.completed("queued"))
