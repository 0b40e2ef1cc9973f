"""Ask a child process about a site's rows, so that the long-running agent keeps neither them nor NumPy in memory."""

import subprocess
import sys
from collections.abc import Mapping

from fedjob_client.errors import DataError


def ask_reader(module: str, request: bytes, seconds: float, env: Mapping[str, str] | None = None) -> bytes:
    """Run a module on a request in JSON, and return its answer. If it gives none, raise `DataError` with the cause."""
    command = [sys.executable, "-P", "-m", module]
    try:
        return subprocess.run(command, input=request, env=env, capture_output=True, timeout=seconds, check=True).stdout  # noqa: S603 - our module
    except subprocess.CalledProcessError as error:
        _, _, last_line = error.stderr.decode(errors="replace").strip().rpartition("\n")
        cause = f"its reader ended with code {error.returncode}: {last_line or 'check that there is enough memory'}"
    except (OSError, subprocess.TimeoutExpired) as error:
        cause = str(error)
    raise DataError(cause)
