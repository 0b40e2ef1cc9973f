"""``fedjob --help`` is fast: it imports neither pydantic nor the programs."""

import subprocess
import sys

from fedjob_protocol._runtime import process
from fedjob_protocol._runtime.process import INSECURE_VARIABLE


def test_the_command_line_imports_no_large_library():
    program = "import sys, fedjob.__main__; sys.exit(sorted({'pydantic', 'rich', 'aiohttp', 'numpy'} & {*sys.modules}))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.stderr == "[]\n"


def test_the_insecure_address_variable_matches_the_programs():
    assert INSECURE_VARIABLE == process.INSECURE_VARIABLE
