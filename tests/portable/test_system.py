"""The replacements for Unix facilities, one by one."""

import sys

import pytest

from tests.support.laptop import Laptop

lacks_unix = pytest.mark.skipif(sys.platform == "darwin", reason="macOS has the facility")

BUSY = """
import pathlib, time
from fedjob_aggregator._storage.disk import Disk

path = pathlib.Path("model")
Disk().write_new(path, [b"old"])
reader = path.open("rb")
time.sleep = lambda _: reader.close()
Disk().write_new(path, [b"new\\n\\x1a"])
print("waited:", reader.closed)
"""

STOPPED = """
import os, signal, sys, time
from fedjob_protocol._runtime.lifeline import STOP_REQUEST, hold_lifeline

reading, writing = os.pipe()
os.dup2(reading, 0)
signal.signal(signal.SIGTERM, lambda *_: os._exit(7))
hold_lifeline({"FEDJOB_LIFELINE": "stdin"})
import numpy
print("input:", os.read(0, 1), flush=True)
os.write(writing, STOP_REQUEST)
while True:
    time.sleep(0.01)
"""

REPLACED = """
import os, sys
from fedjob_protocol._runtime.system import replace_process

replace_process([sys.executable, "-c", "print('the other'); raise SystemExit(7)"], os.environ)
"""

LIMITED = """
import resource
from fedjob_protocol._runtime.system import allow_open_files

resource.setrlimit(resource.RLIMIT_NOFILE, (256, 1000))
allow_open_files()
print(resource.getrlimit(resource.RLIMIT_NOFILE))
"""


@lacks_unix
def test_a_file_is_replaced_once_its_reader_has_closed_it(laptop, tmp_path):
    assert "waited: True" in laptop.python("-c", BUSY).ends()
    assert (tmp_path / "model").read_bytes() == b"new\n\x1a"


@lacks_unix
def test_the_lifeline_leaves_standard_input_free_and_stops_a_program_gently(laptop):
    assert "input: b''" in laptop.python("-c", STOPPED).ends(7)


def test_a_program_that_replaces_another_has_its_output_and_exit_code(laptop):
    assert "the other" in laptop.python("-c", REPLACED).ends(7)


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such limit")
def test_a_low_limit_of_open_files_is_raised(tmp_path):
    with Laptop(tmp_path) as unchanged:
        assert "(1000, 1000)" in unchanged.python("-c", LIMITED).ends()
