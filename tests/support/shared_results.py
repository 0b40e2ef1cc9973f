"""Compute a result, such as that of a finished job, once for all workers of a test run."""

import hashlib
import os
import pickle

from filelock import FileLock


def once_per_run(tmp_path_factory, key, compute):
    """Return ``compute(folder)`` of the first worker that asks for ``key``. Tests must not change that folder."""
    root = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        root = root.parent
    result_file = root / f"shared-{hashlib.sha256(key.encode()).hexdigest()[:16]}"
    with FileLock(result_file.with_suffix(".lock")):
        if not result_file.exists():
            result = compute(tmp_path_factory.mktemp("shared"))
            result_file.write_bytes(pickle.dumps(result))
        return pickle.loads(result_file.read_bytes())
