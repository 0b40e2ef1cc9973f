"""A member and its pod keep a sharded model on their disks, and give the results of one in memory."""

import os
import shutil
import sys

import pytest

from fedjob_client._remote import shared_memory
from tests.support.sharded import AS_SHARDED, own_disk_file
from tests.unit.agent.pods.site_with_pods import MODULE, job_at

pytestmark = [pytest.mark.skipif(sys.platform != "linux", reason="Only Linux shares a file with the script")]
SCRIPT = """
import numpy as np
from fedjob_client import script

model = {"w": np.linspace(0, 1, 700_000, dtype=np.float32).reshape(700, 1000), "b": np.zeros(3, np.float32)}
for epoch in script.rounds(model, evaluate=lambda: {"loss": model["w"].sum(), "num_examples": 20}):
    model["w"] *= 0.9
    epoch.report(num_examples=20)
"""
SHARDED = AS_SHARDED + SCRIPT


def allow_large_models(job):
    """Also leave out the survey of a table, which a script does not have."""
    refusal = job.member.refusal
    job.member.refusal = lambda body, *route: refusal({key: body[key] for key in body.keys() - {"preparation"}}, *route)
    opened = job.member.api.open
    job.member.api.open = lambda number, **fields: opened(number, **fields | {"maxModelBytes": 1 << 24})


@pytest.mark.slow
async def test_the_disk_changes_no_result(tmp_path):
    results = []
    for name, script in (("memory", SCRIPT), ("disk", SHARDED)):
        with own_disk_file():
            async with job_at(tmp_path / name, script, trainer=f"{MODULE}.py") as job:
                allow_large_models(job)
                results.append(await job.results(2))
                assert bool(os.fstat(shared_memory.create_on_disk(None)).st_size) == (name == "disk")
    for (_, in_memory), (_, on_disk) in zip(*results, strict=True):
        assert in_memory.pop("provenance") != on_disk.pop("provenance")  # the scripts differ
    assert results[0] == results[1]


@pytest.mark.slow
async def test_a_member_without_room_fails_the_round_and_names_no_folder(tmp_path, monkeypatch):
    with own_disk_file():
        async with job_at(tmp_path, SHARDED, trainer=f"{MODULE}.py") as job:
            allow_large_models(job)
            assert await job.member.take() is None
            usage = shutil.disk_usage(tmp_path)._replace(total=1 << 40, free=257 << 20)
            monkeypatch.setattr(shutil, "disk_usage", lambda _: usage)
            problem = await job.round(0)
    assert "disk cannot hold the sharded model" in problem
    assert "/" not in problem
