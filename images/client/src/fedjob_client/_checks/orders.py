"""Train two clients in both orders, each order in a fresh process.

`fedjob try` compares the results, to find a trainer that shares state between the clients of a process. This module
must not import NumPy before those processes do.
"""

import multiprocessing
import os
import threading
import time
from collections.abc import Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from dataclasses import replace
from multiprocessing.connection import Connection
from typing import TYPE_CHECKING, Any, Final
from unittest.mock import patch

from fedjob_client._checks.leaks import Order, Outcome
from fedjob_client._files.folders import in_copy, trial_folder
from fedjob_client.errors import ClientError
from fedjob_protocol._runtime.environment import HASH_SEED_VARIABLE
from fedjob_protocol._runtime.system import HAS_FORK_SERVER

if TYPE_CHECKING:
    from fedjob_client._checks.pair import Pair

PAIR: Final = "fedjob_client._checks.pair"


class UnfinishedError(ClientError):
    """A process did not start, ended without a result, or took too long."""


class Orders:
    """Runs the trainings in fresh processes. It imports ``libraries`` in the background, so that these start at once.

    The processes have another hash seed than the job, so that an update which depends on it shows.
    """

    def __init__(self, libraries: Sequence[str]) -> None:
        self._hash_seed = "2" if os.environ.get(HASH_SEED_VARIABLE) == "1" else "1"
        self._firsts: dict[int, Outcome] = {}
        """The training of each client as the first of its process."""
        self._context: Any = multiprocessing.get_context("spawn")
        if HAS_FORK_SERVER:
            from multiprocessing import forkserver  # noqa: PLC0415 - not on all systems

            forkserver.set_forkserver_preload([PAIR, *libraries])
            with suppress(OSError), _hash_seed(self._hash_seed):  # such as a path that is too long for a socket
                forkserver.ensure_running()
                self._context = multiprocessing.get_context("forkserver")

    def train_both(self, pair: "Pair", seconds: float, watches: bool) -> list[Order]:  # noqa: FBT001 - for `judge`
        """Return the results of both orders, which run at the same time; or raise `UnfinishedError`.

        With ``watches``, the results also name the global variables that have changed.
        """
        ascending = tuple(sorted(pair.trainings))
        with _hash_seed(self._hash_seed):
            orders = self._train(self._context, pair, (ascending, ascending[::-1]), seconds, watches=watches)
        self._firsts = dict(next(iter(order.outcomes.items())) for order in orders)
        return orders

    def depends_on_hash_seed(self, pair: "Pair", client: int, digest: str, seconds: float) -> bool:
        """After `train_both`, return whether a client has another update with the job's hash seed.

        ``digest`` is that of the update which `fedjob try` has computed with the job's seed. A difference could also
        come from its earlier call of ``init``, so a new process without that call decides.
        """
        if digest != self._firsts[client].digest:
            (order,) = self._train(multiprocessing.get_context("spawn"), pair, [(client,)], seconds, watches=False)
            digest = order.outcomes[client].digest
        return digest != self._firsts[client].digest

    def _train(
        self, context: Any, pair: "Pair", orders: Sequence[tuple[int, ...]], seconds: float, *, watches: bool
    ) -> list[Order]:
        deadline = time.monotonic() + seconds
        with ExitStack() as stack:
            try:
                started = [self._start(context, stack, pair, clients, watches) for clients in orders]
                if not all(results.poll(max(deadline - time.monotonic(), 0)) for results in started):
                    raise UnfinishedError(f"two clients in one process did not finish within {seconds:.0f} s")
                return [results.recv() for results in started]
            except (EOFError, OSError) as error:
                raise UnfinishedError("a process with two clients ended without a result") from error

    @staticmethod
    def _start(context: Any, stack: ExitStack, *arguments: Any) -> Connection:
        results: Connection
        results, sender = context.Pipe(duplex=False)
        stack.enter_context(results)
        with sender:
            process = context.Process(target=_work, args=(sender, *arguments))
            process.start()
        stack.callback(process.join)
        stack.callback(process.kill)  # a trainer's threads would keep it alive
        return results


def _hash_seed(seed: str) -> AbstractContextManager[object]:
    return patch.dict(os.environ, {HASH_SEED_VARIABLE: seed})


def _work(sender: Connection, pair: "Pair", clients: tuple[int, ...], watches: bool) -> None:  # noqa: FBT001
    from fedjob_client._checks.pair import train_in_order  # noqa: PLC0415

    threading.Thread(target=_end_with_parent, daemon=True).start()
    multiprocessing.set_start_method(None, force=True)  # the trainer's own workers start as in a client
    os.environ["PYTHONBREAKPOINT"] = "0"
    nothing = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):  # standard input, output and error; `fedjob try` has shown the trainer's output once
        os.dup2(nothing, stream)
    with trial_folder(pair.config):
        order = train_in_order(replace(pair, config=in_copy(pair.config)), clients, watches=watches)
    sender.send(order)


def _end_with_parent() -> None:
    if parent := multiprocessing.parent_process():
        parent.join()
        os._exit(1)
