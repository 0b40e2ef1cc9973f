"""Kill a release's run at an exact step."""

import os
import tempfile
from pathlib import Path

import psutil

from tests.released.serving import started
from tests.support.runs import assert_gone
from tests.support.waiting import wait_until

HOLD = """
import asyncio, pathlib
from fedjob_aggregator._service.rounds import RoundService as Service

step = Service.{step}

async def held(self, number, *rest):
    if number == {number}:
        pathlib.Path(__file__).with_name("held").touch()
        await asyncio.Event().wait()
    return await step(self, number, *rest)

Service.{step} = held
"""


def interrupt(*words, cwd, step, number, python_path=""):
    """Run a program until its aggregator gets a request for a round: ``open_round`` or ``unmask``."""
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "sitecustomize.py").write_text(HOLD.format(step=step, number=number))
        folders = os.pathsep.join(filter(None, [scratch, python_path]))
        with started(*words, cwd=cwd, PYTHONPATH=folders) as (process, output):
            wait_until(lambda: Path(scratch, "held").exists() or process.poll() is not None, output)
            assert process.poll() is None, output()
            children = psutil.Process(process.pid).children(recursive=True)
            process.kill()
    assert_gone(children)
