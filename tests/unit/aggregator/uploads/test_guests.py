"""Hosts that answer for each other's clients, against the real application."""

from fedjob_protocol._codes.routes import TOKEN_HEADER
from fedjob_protocol._privacy.credentials import credential
from tests.unit.aggregator.harness import KEY, SECRETS, running
from tests.unit.aggregator.uploads.test_partial_sums import body_of, opened, result, send, sum_of

SHARED = {"sharedRanges": ["0-3", "4-5"]}


async def test_a_guest_counts_once_and_gives_the_same_model(tmp_path):
    async with running(tmp_path / "fixed") as api:
        rule = await opened(api)
        await send(api, body_of(sum_of(rule, *range(6))))
        expected = await result(api)
    async with running(tmp_path / "shared") as api:
        rule = await opened(api, **SHARED)
        assert await send(api, body_of(sum_of(rule, 1, 2)), host="2-3") == [1, 2]
        assert await send(api, body_of(sum_of(rule, 0, 1)), host="0-1") == [1, 2]
        assert await send(api, body_of(sum_of(rule, 0, 3)), host="0-1") == [0, 1, 2, 3]
        assert await send(api, body_of(sum_of(rule, 4, 5)), host="4-5") == [4, 5]
        assert await result(api) == expected


async def test_a_sum_may_have_no_client_of_another_group(tmp_path):
    for name, changes, client in (("shared", SHARED, 4), ("fixed", {}, 1)):
        async with running(tmp_path / name) as api:
            rule = await opened(api, **changes)
            assert isinstance(await send(api, body_of(sum_of(rule, 2, client)), host="2-3"), str)
            assert (await api.get("/v1/rounds/1"))["reported"] == []


async def test_the_credential_of_a_host_reaches_no_further_than_its_group(tmp_path):
    token = {TOKEN_HEADER: credential(KEY, "client/2-3")}

    async def allowed(api):
        paths = [f"{kind}/{client}" for kind in ("updates", "failures") for client in range(6)]
        paths += ["sums/0-1", "sums/0-3", "sums/2-3"]
        return [path for path in paths if (await api.call("PUT", f"/v1/rounds/1/{path}", headers=token))[0] != 403]

    def of(clients):
        return [*(f"{kind}/{client}" for kind in ("updates", "failures") for client in clients), "sums/2-3"]

    async with running(tmp_path, **SECRETS) as api:
        api._session.headers[TOKEN_HEADER] = SECRETS["token"]
        await opened(api)
        assert await allowed(api) == of((2, 3))
        await api.open(1, clients=6, attempt=2, hasHosts=True, **SHARED)
        assert await allowed(api) == of(range(4))
