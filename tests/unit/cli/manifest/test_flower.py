"""Flower apps without Flower: the error messages. Real ones run in `tests/adapters`."""

import pytest

from fedjob import FedjobError
from fedjob._manifest.flower import app_document


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ([], "{} has no pyproject.toml; use a manifest, or the folder of a Flower app"),
        (["pyproject.toml"], "No module named 'flwr'; install the app with fedjob: pip install -e {}"),
    ],
)
def test_missing_requirements_are_reported(tmp_path, files, message):
    for name in files:
        (tmp_path / name).touch()
    with pytest.raises(FedjobError, match=message.format(tmp_path)):
        app_document(tmp_path)
