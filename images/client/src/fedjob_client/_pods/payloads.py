"""Send and receive models and updates on the link to a training pod. Those of a sharded model are on disk."""

from collections.abc import Sequence

from fedjob_client._remote.pieces import fetched_blocks, joined_on_disk
from fedjob_protocol._runtime.link import Link
from fedjob_protocol.wire import Message


def send_blocks(link: Link, head: Message, blocks: Sequence[memoryview]) -> None:
    """Send a frame; raise `LinkError` or `DiskError`."""
    link.stream(head, fetched_blocks(blocks), sum(map(len, blocks)))


def receive_blocks(link: Link, most: int) -> memoryview:
    """Do what `Link.payload` does. After a `DiskError`, a part of the payload is still unread."""
    on_disk = joined_on_disk(link.payload_blocks(), link.unread) if link.unread <= most else None
    return on_disk or link.payload(most)


def skip_payload(link: Link) -> None:
    """Drop the rest of a payload, without holding it."""
    for _block in link.payload_blocks():
        pass
