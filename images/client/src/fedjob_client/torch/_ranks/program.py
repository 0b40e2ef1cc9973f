"""The main program of a rank that trains on one of a client's further GPUs.

For each training it receives a copy of the trainer, and then computes the gradients of the parts of batches that the
client sends. After any error it reports the failure and exits, which rank 0 notices even in a collective operation.
"""

import gc
import os
import sys
import traceback
from functools import partial
from typing import NoReturn

import torch

from fedjob_client._gpu import named
from fedjob_client._remote.parent import Parent
from fedjob_client.errors import ClientError, TrainerError, explained
from fedjob_client.randomness import mark_private, seed_training
from fedjob_client.torch._determinism import reproducible
from fedjob_client.torch._loop import Means
from fedjob_client.torch._ranks import replica
from fedjob_client.torch._ranks.group import Rank, joined
from fedjob_client.torch._ranks.messages import Begin, End, Part
from fedjob_client.torch._stepper import in_precision
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now


def main() -> None:
    """Take part in one training after the other."""
    parent = Parent()
    gc.freeze()  # exempts the imported modules, so that the garbage collection after each training is quick
    while True:
        try:
            _train(parent, parent.receive())
            gc.collect()
            torch.cuda.empty_cache()
            parent.send(None)  # the training has ended
        except BaseException as error:  # noqa: BLE001 - a trainer may raise anything
            _fail(parent, error)


def _train(parent: Parent, begin: Begin) -> None:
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
        parent.send(None)  # ready to join the process group
        with joined(begin.file, begin.rank, begin.ranks, begin.device):
            try:
                with named("training on the GPU"):
                    rank = Rank(trainer, partial(in_precision, begin.device, begin.precision))
                    seed_training(begin.seed)
                    _process_batches(parent, rank)
            except BaseException as error:  # noqa: BLE001 - exit at once: leaving the group could wait for other ranks
                _fail(parent, error)


def _process_batches(parent: Parent, rank: Rank) -> None:
    sums = Means()
    while not isinstance(message := parent.receive(), End):
        if isinstance(message, Part):
            rank.add_gradient(
                message.part, message.weight, sums if message.has_metrics else None, is_last=message.is_last
            )
            if message.is_last:
                rank.share_weights()
        else:  # an epoch has ended
            parent.send((sums.means(), sums.count))
            sums = Means()
    rank.close()


def _fail(parent: Parent, error: BaseException) -> NoReturn:
    ours = error if isinstance(error, ClientError) else TrainerError()
    parent.send_failure(error, ours, explained(error), "".join(traceback.format_exception(error)))
    exit_now(EXIT_FATAL)


if __name__ == "__main__":
    main()
