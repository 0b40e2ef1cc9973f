"""The operator's key and the job keys derived from it."""

import asyncio
import base64
import hashlib
import hmac

import pytest

from fedjob_operator._adapters.kube.documents import SECRETS
from fedjob_operator._service import KEY_BYTES, KeyUnusableError, job_key, operator_key
from fedjob_protocol._kubernetes.errors import ApiUnavailableError
from tests.unit.operator.adapters.kube.fake_api import FakeApi, unavailable

KEY, OTHER = b"k" * KEY_BYTES, b"o" * KEY_BYTES


def secret(data):
    return {"metadata": {"name": "key", "namespace": "ops"}, "data": data}


def test_a_jobs_key_is_an_hmac_of_the_jobs_uid():
    assert job_key(KEY, "uid") == hmac.new(KEY, b"uid", hashlib.sha256).hexdigest()
    assert job_key(KEY, "uid") != job_key(KEY, "uid2") != job_key(b"x" * 32, "uid2")


async def test_the_key_is_made_at_the_first_start_and_read_afterwards():
    api = FakeApi()
    assert await operator_key(api, "ops", "key", KEY) == KEY
    assert api.find(SECRETS, "key")["immutable"]
    assert await operator_key(api, "ops", "key", OTHER) == KEY


async def test_the_first_key_wins_when_two_operators_start_concurrently():
    api = FakeApi()
    get = api.get

    async def slow(*arguments):
        found = await get(*arguments)
        await asyncio.sleep(0)
        return found

    api.get = slow
    found = await asyncio.gather(operator_key(api, "ops", "key", KEY), operator_key(api, "ops", "key", OTHER))
    assert found == [KEY, KEY]


@pytest.mark.parametrize("data", [None, {}, {"key": "!!"}, {"key": base64.b64encode(b"short").decode()}, {"key": 7}])
async def test_a_secret_without_a_key_is_reported(data):
    api = FakeApi()
    api.put(SECRETS, secret(data))
    with pytest.raises(KeyUnusableError, match=r"Secret ops/key has no 'key' of at least 32 bytes; delete it"):
        await operator_key(api, "ops", "key", KEY)


async def test_no_key_is_created_without_a_response():
    api = FakeApi()
    api.fail("get", unavailable())
    with pytest.raises(ApiUnavailableError):
        await operator_key(api, "ops", "key", KEY)
    assert api.objects == {}
