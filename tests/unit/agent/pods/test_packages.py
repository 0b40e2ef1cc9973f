"""A job's packages are installed where its code runs, without a network."""

import asyncio
import os
import sys
from unittest import mock

import pytest

from fedjob_agent._pods import conversation
from tests.support.bundles import package_members
from tests.support.runs import assert_gone
from tests.unit.agent.pods.site_with_pods import MODULE, TRAINER, job_at
from tests.unit.agent.pods.test_cancelled_loading import dismiss, hung_process

pytestmark = [pytest.mark.costly, pytest.mark.cold]  # a pod starts its own command again

WITH_LIBRARY = f"import damping\n{TRAINER}".replace("self.speed / 2", "self.speed / damping.FACTOR")
DAMPING = {"damping.py": "FACTOR = 2"}


@pytest.fixture(autouse=True)
def _restores_this_process():
    with mock.patch.dict(os.environ):
        yield
    sys.modules.pop("damping", None)


async def test_a_trainer_with_a_package_gives_the_same_model_in_pods_and_beside_the_key(tmp_path):
    packages = package_members("damping", DAMPING)
    async with job_at(tmp_path / "plain", pods=False) as job:
        expected = await job.results(1)
    async with job_at(tmp_path / "pods", WITH_LIBRARY, packages=packages, idle_seconds=0) as job:
        found = await job.results(1)
    assert "damping" not in sys.modules
    assert not [*job.site.path.rglob("damping*")]
    async with job_at(tmp_path / "member", WITH_LIBRARY, packages=packages, pods=False) as job:
        assert await job.results(1) == found
    for (_, plain), (_, in_pods) in zip(expected, found, strict=True):
        assert plain.pop("provenance") != in_pods.pop("provenance")  # their code differs
    assert found == expected


async def test_only_a_pod_takes_a_package_in_place_of_one_that_fedjob_has_imported(tmp_path):
    original = sys.modules["typing_extensions"].__loader__.get_source("typing_extensions")
    packages = package_members("damping", {"typing_extensions.py": f"{original}\nFACTOR = 2"})
    code = f"from typing_extensions import FACTOR\n{TRAINER}"
    async with job_at(tmp_path / "pods", code, packages=packages) as job:
        assert await job.member.take() is None
        assert job.pods.started == 1
    async with job_at(tmp_path / "member", code, packages=packages, pods=False) as job:
        assert "would replace typing_extensions" in await job.member.take()


@pytest.mark.parametrize("pods", [True, False], ids=["in a pod", "beside the key"])
async def test_a_script_gets_its_packages_and_the_sites_data_in_place_of_a_claim(tmp_path, pods):
    script = f"import sys, damping\nopen({str(tmp_path / 'seen')!r}, 'w').write(open(sys.argv[1][7:]).readline())"
    packages = package_members("damping", DAMPING, is_for_scripts=True)
    command = {"trainer": f"{MODULE}.py", "args": ["--data=/fedjob-data"]}
    async with job_at(tmp_path, script, packages=packages, pods=pods, **command) as job:
        assert await job.member.take()  # it ends without a loop
    assert "age" in (tmp_path / "seen").read_text()
    assert "damping" not in sys.modules


async def test_the_coordinator_learns_that_a_wheel_does_not_fit_the_pod(tmp_path):
    packages = package_members("damping", DAMPING, tag="cp27-cp27m-win32")
    async with job_at(tmp_path, WITH_LIBRARY, packages=packages) as job:
        assert "cannot use the job's damping-1.0-cp27-cp27m-win32.whl" in await job.member.take()


async def test_the_end_of_a_job_deletes_a_pod_whose_package_hangs_at_its_start(tmp_path):
    hang = f"import os, time; os.symlink(str(os.getpid()), {str(tmp_path / 'hangs')!r}); time.sleep(600)"
    async with job_at(tmp_path, packages=package_members("damping", {"damping.pth": hang})) as job:
        taking = asyncio.create_task(job.member.take())
        process = await hung_process(tmp_path)
        await dismiss(job)
        await taking
        assert job.member.last["code"] == "unavailable"
        assert_gone([process])


async def test_a_bundle_arrives_whole_in_many_pieces(tmp_path, monkeypatch):
    monkeypatch.setattr(conversation, "BLOCK_BYTES", 100)
    async with job_at(tmp_path, WITH_LIBRARY, packages=package_members("damping", DAMPING)) as job:
        assert await job.member.take() is None
