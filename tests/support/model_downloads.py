"""Download a model's file as a client does, without decoding it."""

from fedjob_client._tasks.transfer.aggregator import Transfer
from fedjob_client._tasks.transfer.download import Download
from fedjob_client._tasks.transfer.model_form import CHECKPOINT
from fedjob_protocol._messages.client_api import ModelOrigin
from tests.support.waiting import WAIT_SECONDS


async def downloaded(transfer: Transfer, model: ModelOrigin) -> Download:
    """Try once, and verify the size and, if it is known, the digest."""
    return await transfer._download(model, WAIT_SECONDS, CHECKPOINT)
