"""The policy of a site, which limits what jobs of a server may do with its data, and the audit log of their requests.

The server chooses models, data sets and trainers by name; the files and classes behind these names come from the site.
Like `fedjob_client.settings`, this package must not import NumPy.
"""

from fedjob_client.site.admission import MAX_LAYER_WIDTH, MAX_MADE_BYTES, check_epochs, check_steps, permitted
from fedjob_client.site.audit import AuditLog, Entry, Note, TaskKind
from fedjob_client.site.manifest import decisions
from fedjob_client.site.offers import FORMATS
from fedjob_client.site.policy import (
    BUILT_IN,
    DEFAULT_MAX_MODEL_BYTES,
    NO_SITE,
    Limits,
    Reported,
    Site,
    SiteData,
    SiteFile,
)
from fedjob_client.site.policy_file import read_site

__all__ = [
    "BUILT_IN",
    "DEFAULT_MAX_MODEL_BYTES",
    "FORMATS",
    "MAX_LAYER_WIDTH",
    "MAX_MADE_BYTES",
    "NO_SITE",
    "AuditLog",
    "Entry",
    "Limits",
    "Note",
    "Reported",
    "Site",
    "SiteData",
    "SiteFile",
    "TaskKind",
    "check_epochs",
    "check_steps",
    "decisions",
    "permitted",
    "read_site",
]
