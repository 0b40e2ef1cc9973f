"""The terms under which an agent starts a member for one job."""

from pathlib import Path
from typing import Final

from fedjob_client.site.policy import SecureRule
from fedjob_protocol._federation.analysis import Analysis
from fedjob_protocol._federation.names import Label
from fedjob_protocol.wire import Message

MANDATE_VARIABLE: Final = "FEDJOB_MANDATE"
"""Environment variable of a member with the file of its `Mandate`."""


class Mandate(Message):
    """What a site has approved. Its member accepts nothing else, and still applies the site's policy."""

    site: Label
    analysis: Analysis
    folder: Path
    """The job's folder at the site, for all that parallel jobs must not share."""
    rule: SecureRule | None
    """The confirmed keys, which replace the policy's reference to the federation; ``None`` without secure sums."""
    columns: tuple[str, ...] | None = None
    """Those that the policy offered at the approval. Columns that it offers later do not exist for this job."""
