"""The main program of a rank that trains on one of a client's further GPUs.

Its argument is the file descriptor of its connection to the client. For each training it receives a copy of the
trainer, and then computes the gradients of the parts of batches that the client sends. After any error it reports the
failure and exits.
"""

import gc
import os
import sys
import time
import traceback
from contextlib import suppress
from functools import partial
from multiprocessing.connection import Connection
from typing import NoReturn

import torch

from fedjob_client import errors
from fedjob_client._gpu import named
from fedjob_client.randomness import mark_private, seed_training
from fedjob_client.torch._determinism import reproducible
from fedjob_client.torch._loop import Means
from fedjob_client.torch._ranks import replica
from fedjob_client.torch._ranks.group import Rank, joined
from fedjob_client.torch._ranks.messages import Begin, End, Failure, Part, receive, send
from fedjob_client.torch._stepper import in_precision
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now


def main() -> None:
    """Take part in one training after the other."""
    connection = Connection(int(sys.argv[1]))
    os.set_inheritable(connection.fileno(), False)
    gc.freeze()  # exempts the imported modules, so that the garbage collection after each training is quick
    while True:
        try:
            _train(connection, receive(connection))
            gc.collect()
            torch.cuda.empty_cache()
            send(connection, None)  # the training has ended
        except BaseException as error:  # noqa: BLE001 - a trainer may raise anything
            _fail(connection, error)


def _train(connection: Connection, begin: Begin) -> None:
    sys.path[:] = begin.import_path
    os.environ.clear()
    os.environ.update(begin.environment)
    torch.set_default_dtype(begin.default_type)
    if begin.privacy_source:
        mark_private(begin.privacy_source)
    # `named` converts errors of the GPU's driver to ours.
    with named("training on the GPU"), reproducible():
        if begin.device.type == "cuda":
            torch.cuda.set_device(begin.device)
        trainer = replica.unpacked(begin.trainer, begin.device)
        torch.set_num_threads(trainer.context.threads)
        send(connection, None)  # ready to join the process group
        with joined(begin.file, begin.rank, begin.ranks, begin.device):
            try:
                with named("training on the GPU"):
                    rank = Rank(trainer, partial(in_precision, begin.device, begin.precision))
                    seed_training(begin.seed)
                    _process_batches(connection, rank)
            except BaseException as error:  # noqa: BLE001 - exit at once: leaving the group could wait for other ranks
                _fail(connection, error)


def _process_batches(connection: Connection, rank: Rank) -> None:
    sums = Means()
    while not isinstance(message := receive(connection), End):
        if isinstance(message, Part):
            rank.add_gradient(
                message.part, message.weight, sums if message.has_metrics else None, is_last=message.is_last
            )
            if message.is_last:
                rank.share_weights()
        else:  # an epoch has ended
            send(connection, (sums.means(), sums.count))
            sums = Means()
    rank.close()


def _fail(connection: Connection, error: BaseException) -> NoReturn:
    # The client creates the error anew from its class and a message, which other classes may not allow.
    kind: type[errors.ClientError] = errors.TrainerError
    if isinstance(error, errors.ClientError) and type(error).__module__ == errors.__name__:
        kind = type(error)
    failure = Failure(
        kind=kind,
        message=errors.explained(error),
        traceback="".join(traceback.format_exception(error)),
        time=time.monotonic(),
    )
    with suppress(OSError):  # the client is gone
        send(connection, failure)
    exit_now(EXIT_FATAL)


if __name__ == "__main__":
    main()
