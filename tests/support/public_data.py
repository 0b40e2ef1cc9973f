"""Find the public data sets that tests with the mark ``public`` read. They are no part of the project."""

import os
from pathlib import Path

import pytest

from tests.support.repository import ROOT

FOLDER = Path(os.environ.get("FEDJOB_TEST_DATA") or ROOT / ".cache/data").absolute()
SOURCES = {
    "causal": "nhefs.csv, from R's package causaldata, with the columns `site` and `months`",
    "heart": "the four files processed.*.data of Heart Disease, from the UCI Machine Learning Repository",
    "mnist": "the four files *-ubyte.gz of MNIST",
    "studies": "the files that tests/r/test_public_studies.py lists",
}


def public_data(name):
    """Return the folder of a data set, or fail with its source."""
    if not (FOLDER / name).is_dir():
        pytest.fail(f"{FOLDER / name} needs {SOURCES[name]}; or add ARGS=--without-public-data", pytrace=False)
    return FOLDER / name
