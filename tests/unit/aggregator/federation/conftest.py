import pytest

from tests.unit.aggregator.federation.harness import Hub


@pytest.fixture
async def hub(tmp_path):
    async with Hub(tmp_path / "heart") as serving:
        yield serving
