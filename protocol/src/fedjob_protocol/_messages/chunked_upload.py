"""Uploads in pieces, which pass a proxy's limit on requests and survive a broken connection.

All requests have the route and the headers of the whole upload, and its length in `LENGTH_HEADER`. One without a body
opens or resumes the upload: it gets 202 with a `PiecesView`, or the upload's usual answer once that is known. One with
`PIECE_HEADER` carries a piece, and gets 204.
"""

from typing import Final

from pydantic import Field

from fedjob_protocol.wire import Answer

LENGTH_HEADER: Final = "Fedjob-Length"
PIECE_HEADER: Final = "Fedjob-Piece"
"""The number of a piece, from 0."""

PIECE_BYTES: Final = 960 << 10
"""Below both 1 MiB, which is nginx's default limit, and 1 MB."""
MAX_IN_FLIGHT: Final = 8
"""A sender stays within this many pieces of the first one without an answer. They fill 1 Gbit/s at 50 ms."""
PIECE_SECONDS: Final = 120.0
"""Time limit for one piece."""


class PiecesView(Answer):
    """The state of an unfinished upload in pieces."""

    is_open: bool
    """False while it waits for other uploads; ask again."""
    received: int = Field(ge=0)
    """Number of the pieces that have arrived in a row."""
    ahead: tuple[int, ...] = ()
    """Later pieces that have arrived."""
