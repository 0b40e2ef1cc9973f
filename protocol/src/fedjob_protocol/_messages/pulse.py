"""The sign of life that a client sends to its aggregator, and the time limits by which its absence is judged.

A pulse is a request without a body. It comes from a small process beside the client, so it goes on while a trainer
holds the interpreter, and stops when the client is frozen or cut off. A *run* identifies one start of a client.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol.wire import Message, Url

PULSE_SECONDS: Final = 10.0
"""Time between two pulses."""
SILENT_SECONDS: Final = 60.0
"""Time without a pulse after which a client is silent."""


class PulseTarget(Message):
    """Body of ``PUT /v1/pulse``: the address to which a pod or local process sends its pulse from now on."""

    url: Annotated[Url, Field(pattern=r"^https?://[!-~]+$")]
    run: Annotated[str, Field(pattern=r"^[!-~]{1,253}$")]
    """The name by which the operator knows this run of the client. Each pulse has it in ``Fedjob-Boot-Id``."""
