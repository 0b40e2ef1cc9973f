"""Forked programs: each has its own environment, working directory, output and exit status."""

import asyncio
import json
import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from fedjob_protocol._runtime.forkserver import PROGRAM_MODULES, ForkServer, Invocation

pytestmark = [pytest.mark.cold, pytest.mark.skipif(sys.platform != "linux", reason="programs are forked on Linux only")]

PROGRAM = """
import json, os, random, sys, time
import numpy as np
print(json.dumps([sys.argv[1:], len(os.environ["OWN"]), os.getcwd(), random.random(), np.random.random()]), flush=True)
if "wait" in sys.argv:
    sys.stdin.read()
    sys.exit(5)
if "fail" in sys.argv:
    raise ValueError("as asked")
"""


@pytest.fixture
async def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "program_under_test.py").write_text(PROGRAM)
    server = ForkServer({**os.environ, "PYTHONPATH": str(tmp_path)}, ["numpy"])
    yield server
    server.close()


async def start(server, folder, *arguments, own="x"):
    invocation = Invocation(
        name="client-7", module="program_under_test", arguments=arguments, environment={"OWN": own}, folder=str(folder)
    )
    with (folder / "log").open("ab") as log:
        return await server.start(invocation, log)


async def end_of(program):
    """Read all output and return the exit code."""
    await program.stdout.read()
    return await program.wait()


async def test_each_program_has_its_own_environment_and_random_numbers(server, tmp_path):
    large = "y" * 1_000_000
    programs = await asyncio.gather(*(start(server, tmp_path, str(number), own=large) for number in range(3)))
    outputs = [json.loads(await program.stdout.readline()) for program in programs]
    assert [await end_of(program) for program in programs] == [0, 0, 0]
    assert [(words[0], words[1], words[2]) for words in outputs] == [
        ([str(number)], len(large), str(tmp_path)) for number in range(3)
    ]
    assert len({words[3] for words in outputs}) == len({words[4] for words in outputs}) == 3


async def test_the_exit_status_is_reported(server, tmp_path):
    failed, killed = await start(server, tmp_path, "fail"), await start(server, tmp_path, "wait")
    assert await end_of(failed) == 1
    assert "ValueError: as asked" in (tmp_path / "log").read_text()
    await killed.stdout.readline()  # a program names itself after the fork, before its first line
    assert psutil.Process(killed.pid).name() == "client-7"
    killed.terminate()
    assert await end_of(killed) == -signal.SIGTERM


@pytest.mark.costly
@pytest.mark.parametrize("library", ["fedjob_workloads._tables.csv.table", "sklearn"])
async def test_the_server_keeps_one_thread(server, tmp_path, library):
    # A fork ends some threads, so they are counted before it.
    probe = "import os, sys\nfound = len(os.listdir('/proc/self/task')), 'pyarrow' in sys.modules"
    (tmp_path / "probe.py").write_text(probe)
    (tmp_path / "program_under_test.py").write_text("import json, sys\nprint(json.dumps(sys.modules['probe'].found))")
    server.load([*PROGRAM_MODULES, library, "probe"])
    program = await start(server, tmp_path)
    threads, has_pyarrow = json.loads(await program.stdout.readline())
    assert (await end_of(program), threads) == (0, 1)
    assert library == "sklearn" or not has_pyarrow


async def test_modules_are_imported_before_programs_start(server, tmp_path):
    (tmp_path / "large_library.py").write_text("import os\nprint(os.getpid(), file=open('imported', 'a'))\n")
    (tmp_path / "program_under_test.py").write_text("import os, large_library\nprint(os.getppid(), flush=True)")
    server.prepare()
    server.load(["large_library"])
    for _ in range(2):
        program = await start(server, tmp_path)
        parent = (await program.stdout.readline()).decode()
        assert await end_of(program) == 0
    assert await asyncio.to_thread(Path("imported").read_text) == parent


async def test_the_first_programs_do_not_wait_for_the_modules_of_later_ones(server, tmp_path):
    (tmp_path / "large_library.py").write_text("")
    (tmp_path / "program_under_test.py").write_text("import sys\nsys.exit(int('large_library' in sys.modules))")
    server.load_later(["large_library"], after_starts=2)
    assert [await end_of(await start(server, tmp_path)) for _ in range(3)] == [0, 0, 1]


def test_the_server_can_be_started_before_pydantic_is_imported():
    code = "import sys, fedjob.__main__, fedjob_protocol._runtime.forkserver; sys.exit('pydantic' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


@pytest.mark.costly
async def test_when_the_server_is_killed_its_programs_end_and_the_next_one_starts_another(server, tmp_path):
    program = await start(server, tmp_path, "wait")
    process = psutil.Process(program.pid)
    process.parent().kill()
    assert await end_of(program) == -signal.SIGKILL
    await asyncio.to_thread(process.wait, 30)
    assert await end_of(await start(server, tmp_path)) == 0


@pytest.mark.costly
def test_when_its_parent_is_killed_it_does_not_finish_its_imports(tmp_path):
    (tmp_path / "slow_library.py").write_text("import time\nopen('began', 'w').close()\ntime.sleep(600)")
    code = """
import os, signal, time
from fedjob_protocol._runtime.forkserver import ForkServer
server = ForkServer(os.environ, ["slow_library"])
server.prepare()
while not os.path.exists("began"):
    time.sleep(0.01)
print(server._process.pid, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    command = [sys.executable, "-c", code]
    done = subprocess.run(command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, check=False)
    assert done.returncode == -signal.SIGKILL
    with suppress(psutil.NoSuchProcess):
        psutil.Process(int(done.stdout)).wait(30)
