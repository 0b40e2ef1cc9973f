"""The aggregator passes on how far each client's transfer has got."""

from datetime import timedelta

import pytest

from fedjob_aggregator._members.transfers import STALLED_SECONDS, Transfers
from fedjob_protocol._messages.progress import PROGRESS_HEADER, TransferProgress, Way
from fedjob_protocol._privacy.credentials import credential
from fedjob_protocol.aggregator_api import MAX_TRANSFERS
from tests.unit.aggregator.builders import NOON
from tests.unit.aggregator.harness import KEY, SECRETS, running


class Timed:
    def __init__(self):
        self.now = 0.0
        self.transfers = Transfers(lambda: NOON + timedelta(seconds=self.now), lambda: self.now)

    def hear(self, now, done, *, client=0, way=Way.UP, total=1000, retries=0):
        self.now = now
        progress = TransferProgress(way=way, done=done, total=total, retries=retries)
        self.transfers.hear(range(client, client + 1), TransferProgress.parse(progress.header()))


@pytest.mark.parametrize(
    "value", ["", "way=left, done=1, total=2, retries=0", "way=up, done=3, total=2, retries=0", "way=up, done=-1"]
)
def test_an_invalid_header_is_ignored(value):
    assert TransferProgress.parse(value) is None


def test_a_transfer_that_starts_over_again_and_again_is_stalled():
    timed = Timed()
    timed.hear(0, 0, total=0)
    timed.hear(4, 400)
    [moving] = timed.transfers.report({0})
    assert (moving.total_bytes, moving.bytes_per_second, moving.stalled_since) == (1000, 100, None)
    timed.hear(30, 0, retries=1)
    timed.hear(4 + STALLED_SECONDS, 300, retries=2)
    [stalled] = timed.transfers.report({0})
    assert (stalled.done_bytes, stalled.retries, stalled.stalled_since) == (400, 2, NOON + timedelta(seconds=4))
    assert timed.transfers.report({1}) == ()


def test_a_stalled_upload_is_among_the_few_that_are_reported_of_thousands():
    timed = Timed()
    timed.hear(0, 10, client=2999)
    for client in range(2999):
        timed.hear(STALLED_SECONDS, 10, client=client)
    assert [each.client for each in timed.transfers.report(range(3000))] == [2999, *range(MAX_TRANSFERS - 1)]


async def test_a_request_counts_for_its_holder_and_a_download_before_the_round_is_in_its_record(tmp_path):
    async with running(tmp_path, **SECRETS) as api:
        api._session.headers["Fedjob-Token"] = SECRETS["token"]

        async def download(token, done):
            headers = {"Fedjob-Token": token, PROGRESS_HEADER: f"way=down, done={done}, total=900, retries=2"}
            await api.call("GET", "/v1/models/0", headers=headers)

        await api.initialise()
        await download(credential(KEY, "client/0"), 0)
        await api.open(1, clients=2)
        await download(credential(KEY, "client/1"), 300)
        await download(credential(KEY, "evaluator/0"), 400)
        await download(credential("another key", "client/0"), 500)
        [shown] = (await api.get("/v1/rounds/1"))["transfers"]
        assert (shown["client"], shown["way"], shown["doneBytes"], shown["retries"]) == (1, "down", 300, 2)
        await api.upload(1, 1)
        assert "transfers" not in await api.get("/v1/rounds/1")
        await api.upload(1, 0)
        assert "downloadSeconds" in (await api.wait(1))["record"]
