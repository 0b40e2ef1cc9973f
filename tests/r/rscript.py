"""Run R, which `make test-r` installs."""

import json
import os
import shutil
import subprocess

import pytest


def run_r(code, folder):
    """Return the last value of some code, through JSON. A vector of one element is a scalar, unless it is in I()."""
    program = os.environ.get("RSCRIPT") or shutil.which("Rscript") or pytest.fail("needs R; run `make test-references`")
    writing = 'jsonlite::write_json(answer, "answer.json", digits = NA, auto_unbox = TRUE, na = "null", null = "null")'
    (folder / "script.R").write_text(f"answer <- {{\n{code}\n}}\n{writing}\n", encoding="utf-8")
    done = subprocess.run([program, "--vanilla", "script.R"], cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads((folder / "answer.json").read_text(encoding="utf-8"))
