"""API-wide behaviour: token, protocol, problem responses, partial downloads, OpenAPI and command help."""

import hashlib
import json
import re

import numpy as np
import pytest

from tests.unit.aggregator.harness import running

LARGE = {"a": np.arange(700_000, dtype=np.float32)}


@pytest.mark.parametrize(
    ("headers", "status", "code"),
    [
        ({}, 401, "bad-token"),
        ({"Fedjob-Token": "wrong"}, 401, "bad-token"),
        ({"Fedjob-Token": "secret", "Fedjob-Protocol": "99"}, 426, "unsupported-protocol"),
        ({"Fedjob-Token": "secret", "Fedjob-Protocol": "3"}, 200, None),
        ({"Fedjob-Token": "secret"}, 200, None),
    ],
)
async def test_v1_requires_the_token_and_a_supported_protocol(tmp_path, headers, status, code):
    async with running(tmp_path, token="secret") as api:
        for method, path in (("GET", "/v1/state"), ("GET", "/v1/nothing")):
            seen, answer, fields = await api.call(method, path, headers=headers)
            if code is not None:
                assert (seen, answer["code"]) == (status, code)
            assert fields["Fedjob-Protocol"] == "3"
        assert (await api.call("GET", "/v1/state", headers=headers))[0] == status
        assert (await api.call("GET", "/health"))[0] == 200


@pytest.mark.parametrize(
    ("method", "path", "status", "code"),
    [
        ("GET", "/nothing", 404, "not-found"),
        ("GET", "/v1/rounds/7", 404, "not-found"),
        ("GET", "/v1/rounds/x", 422, "bad-request"),
        ("GET", "/v1/rounds/0?wait=inf", 422, "bad-request"),
        ("GET", "/v1/rounds/0?settled=-1", 422, "bad-request"),
        ("GET", "/v1/rounds?limit=100000", 422, "bad-request"),
        ("GET", "/v1/models/latest", 404, "not-found"),
        ("GET", "/v1/models/../../etc/passwd", 404, "not-found"),
        ("GET", "/v1/models/..%2F..%2Fmanifest.json", 404, "not-found"),
        ("POST", "/v1/state", 405, "method-not-allowed"),
        ("PUT", "/v1/rounds/0", 422, "bad-request"),
        ("PUT", "/v1/rounds/0/updates/0", 422, "bad-request"),
    ],
)
async def test_every_error_is_a_problem_response_with_a_code(api, method, path, status, code):
    seen, problem, headers = await api.call(method, path)
    assert (seen, problem["status"], problem["code"]) == (status, status, code)
    assert headers["Content-Type"] == "application/problem+json"
    assert headers["Fedjob-Protocol"] == "3"


async def test_a_bug_is_a_problem_without_its_traceback(api, monkeypatch, caplog):
    monkeypatch.setattr(api.service, "overview", lambda: 1 / 0)
    status, problem, _ = await api.call("GET", "/v1/state")
    assert (status, problem["code"]) == (500, "internal")
    assert "ZeroDivisionError" not in json.dumps(problem)
    assert "ZeroDivisionError" in caplog.text


async def test_model_downloads_support_range_and_conditional_requests(api):
    record = await api.initialise(LARGE)
    path = "/v1/models/0"
    status, whole, headers = await api.call("GET", path)
    assert (status, headers["Content-Length"]) == (200, str(len(whole)))
    assert headers["Fedjob-Digest"] == record["digest"] == "sha256:" + hashlib.sha256(whole).hexdigest()
    etag = headers["ETag"]

    async def part(text, **more):
        return await api.call("GET", path, headers={"Range": text} | more)

    for text, expected in (
        ("bytes=0-9", whole[:10]),
        ("bytes=100000-2000000", whole[100_000:2_000_001]),
        (f"bytes={len(whole) - 5}-", whole[-5:]),
        ("bytes=-7", whole[-7:]),
        (f"bytes=1-{10**15}", whole[1:]),
    ):
        status, body, headers = await part(text)
        assert (status, body) == (206, expected)
        assert headers["Content-Range"].endswith(f"/{len(whole)}")
    status, body, headers = await part(f"bytes={len(whole)}-")
    assert (status, body, headers["Content-Range"]) == (416, b"", f"bytes */{len(whole)}")
    assert (await part("bytes=0-9", **{"If-Range": etag}))[0] == 206
    assert (await part("bytes=0-9", **{"If-Range": '"other"'}))[0] == 200
    status, body, headers = await api.call("GET", path, headers={"If-None-Match": etag})
    assert (status, body, headers["ETag"]) == (304, b"", etag)


@pytest.mark.costly
async def test_the_openapi_document_describes_every_route(api):
    document = await api.get("/openapi.json")
    references = set(re.findall(r'"\$ref": "([^"]+)"', json.dumps(document)))
    assert references <= {f"#/components/schemas/{name}" for name in document["components"]["schemas"]}
    assert set(document["paths"]["/v1/rounds/{round_number}"]) == {"put", "get"}
    operations = [operation for path in document["paths"].values() for operation in path.values()]
    assert all(operation["description"] for operation in operations)
    assert all("422" not in operation["responses"] for operation in operations)
