"""The program that torchrun starts for a rank. Its arguments are the client's port, and the descriptors for rank 0.

It runs the script as its child, and outlives it. So the client learns each exit code and stack, torchrun ends no rank
before the first failure is known, and the script never has the key. The script always ends with this process.
"""

import fcntl
import os
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from multiprocessing.connection import wait
from typing import Final

from fedjob_client._nodes import messages
from fedjob_client._nodes.links import NodeKey
from fedjob_client._nodes.messages import Question, Start, WorkerHello
from fedjob_client._remote.process import LocalProcess
from fedjob_client._remote.tls import TlsLink
from fedjob_protocol._runtime.environment import NODE_KEY_VARIABLE
from fedjob_protocol._runtime.link import Link, LinkError, as_link_error

POLL_SECONDS: Final = 0.1


def main() -> None:
    """Run one rank, until the client closes the control link or torchrun ends."""
    torchrun = os.getppid()
    port, *descriptors = map(int, sys.argv[1:])
    rank = int(os.environ["RANK"])
    if rank:
        descriptors = []
    _receive_descriptors(descriptors)
    dial = partial(NodeKey(os.environ.pop(NODE_KEY_VARIABLE)).dial, os.environ["MASTER_ADDR"], port)
    run_id = os.environ["TORCHELASTIC_RUN_ID"]
    hello = partial(WorkerHello, run_id=run_id, rank=rank, pid=os.getpid(), folder=os.getcwd())  # noqa: PTH109
    with suppress(LinkError):  # the client has ended this start, or is gone
        link = dial(hello(is_control=False))
        control = dial(hello(is_control=True))
        start: Start = messages.receive(control)
        environment = {**os.environ, **start.variables}
        process = LocalProcess(start.command, descriptors, env=environment, stdin=subprocess.DEVNULL)
        try:
            messages.send(control, process.pid)
            threading.Thread(target=_relay, args=(link, process.link), name="relay", daemon=True).start()
            _answer(control, process, torchrun)
        finally:
            process.close()
    os._exit(0)  # with another code, torchrun would log a failure


def _receive_descriptors(numbers: Sequence[int]) -> None:
    """Take the client's descriptors from the standard input, under the numbers that they have there."""
    if not numbers:
        return
    with socket.socket(fileno=os.dup(0)) as standard_input:
        _, received, _, _ = socket.recv_fds(standard_input, 1, len(numbers))
    aside = [fcntl.fcntl(descriptor, fcntl.F_DUPFD, max(numbers) + 1) for descriptor in received]
    for descriptor in received:
        os.close(descriptor)
    for descriptor, number in zip(aside, numbers, strict=True):
        os.dup2(descriptor, number)
        os.close(descriptor)


def _answer(control: Link, process: LocalProcess, torchrun: int) -> None:
    """Answer questions about a process, and tell of its end; raise `LinkError`."""
    has_told = False
    while os.getppid() == torchrun:
        if control.wait(POLL_SECONDS):
            is_for_stack = messages.receive(control) is Question.STACK
            messages.send(control, process.stack() if is_for_stack else time.monotonic())
        if not has_told and not process.is_alive:
            messages.send(control, process.ending())
            has_told = True


def _relay(client: TlsLink, script: Link) -> None:
    """Pass frames on in both directions, until either link breaks."""
    with suppress(LinkError), as_link_error():
        while True:
            readable = wait([script.fileno(), client.fileno()])
            source, target = (script, client) if script.fileno() in readable else (client, script)
            head = source.receive()
            target.stream(head, source.payload_blocks(), source.unread)
    client.shut_down()


if __name__ == "__main__":
    main()
