"""Every test here runs once for each recorded release."""

import pytest

from tests.released.releases import since


@pytest.fixture(params=since("0.1.0"), ids=str)
def release(request):
    return request.param


@pytest.fixture
def stored(release, tmp_path):
    """A copy of the data that the release wrote."""
    return release.restore(tmp_path / "stored")
