"""The sampler of the large round counts each page once."""

import subprocess
import sys

import pytest

from bench.large.usage import EVERYTHING, SERVER, ProcessTree, Role

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

SIZE = 64 << 20
PROGRAM = f"""
import mmap, os, sys
inherited = b"1" * {SIZE}
unmapped, mapped = os.memfd_create("unmapped"), os.memfd_create("mapped")
for descriptor in (unmapped, mapped):
    os.write(descriptor, inherited)
os.fork()
view = mmap.mmap(mapped, {SIZE})
view.find(b"2")
private = b"3" * {SIZE}
os.write(1, b"ready\\n")
sys.stdin.read()
"""


@pytest.mark.costly
def test_inherited_and_shared_pages_count_once():
    with subprocess.Popen([sys.executable, "-c", PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert [process.stdout.readline() for _ in range(2)] == [b"ready\n"] * 2
        tree = ProcessTree(process.pid, lambda _, parent: Role("child" if parent else "parent"))
        tree.discover()
        tree.calibrate()
        memory = tree.memory()
    assert memory[SERVER] == memory[EVERYTHING]
    assert memory[SERVER].own == pytest.approx(5 * SIZE, abs=SIZE / 2)  # three blocks in common, and one in each
    assert {role for role, _ in tree.seconds()} == {"parent", "child"}
