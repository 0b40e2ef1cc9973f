"""The probe of a training pod, from the agent's image. The job's image starts only after it.

It tries the connections that the member asks for, reports what it sees, and exits with 0 only when the member says so.
`isolation` has the member's part.
"""

import os
import sys
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Final

from fedjob_agent._pods.kubernetes.network import Interface, Resolver, Target, is_blocked, own_interfaces, own_resolver
from fedjob_client._pods.link import accept
from fedjob_protocol._runtime.link import Link, LinkError
from fedjob_protocol.wire import Message

PROBE_PORT: Final = 8471
PROBE_SECONDS: Final = 120.0
"""The time after which a probe gives up, and so frees the pod's GPUs."""


class Trial(Message):
    """Targets to try at once, for some seconds."""

    namespace: str
    targets: tuple[Target, ...] = ()
    seconds: float = 0


class ProbeOrder(Message):
    """A message of the member. Without a trial, the pod may start."""

    trial: Trial | None = None


class ProbeResult(Message):
    """The answer to a `Trial`."""

    reached: tuple[Target, ...]
    interfaces: tuple[Interface, ...]
    resolver: Resolver | None


def is_released(environment: Mapping[str, str]) -> bool:
    """Serve the member, who may call several times; return whether it lets the pod start."""
    gives_up_at = time.monotonic() + PROBE_SECONDS
    while (left := gives_up_at - time.monotonic()) > 0:
        with suppress(LinkError), closing(accept(environment, PROBE_PORT, left)) as link:
            _obey(link)
            return True
    return False


def _obey(link: Link) -> None:
    while trial := ProbeOrder.model_validate_json(link.receive()).trial:
        link.send(_result_of(trial))


def _result_of(trial: Trial) -> ProbeResult:
    with ThreadPoolExecutor(len(trial.targets) or 1) as pool:
        blocked = list(pool.map(lambda target: is_blocked(target, trial.seconds), trial.targets))
    return ProbeResult(
        reached=tuple(target for target, is_closed in zip(trial.targets, blocked, strict=True) if not is_closed),
        interfaces=tuple(own_interfaces()),
        resolver=own_resolver(trial.namespace),
    )


if __name__ == "__main__":
    sys.exit(0 if is_released(os.environ) else f"the site's agent has not released this pod in {PROBE_SECONDS:g} s")
