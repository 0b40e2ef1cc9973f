import pytest

from tests.support.federations import Consortium


@pytest.fixture
def heart(tmp_path):
    with Consortium(tmp_path) as consortium:
        yield consortium
