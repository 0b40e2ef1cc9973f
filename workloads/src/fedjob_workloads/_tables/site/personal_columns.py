"""Find the personal columns that a job uses as inputs, such as names and postcodes.

The survey warns of them, since a model's categories would show their values, and `fedjob init` proposes to ignore
them. A user confirms such a column by listing it in ``data.parameters.categorical`` or ``numeric``.
"""

from collections.abc import Iterator

from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._tables.reading.personal import personal_content
from fedjob_workloads._tables.site.opening.settings import column_keys
from fedjob_workloads._tables.site.site_table import SiteTable


def personal_columns(site: SiteTable) -> dict[str, str]:
    """Return what each unconfirmed personal column seems to hold, by its key, which is its normalised name."""
    confirmed = column_keys([*site.settings.categorical, *site.settings.numeric])
    unconfirmed = (column for column in site.usable() if column.key not in confirmed)
    return {column.key: content for column in unconfirmed if (content := personal_content(column))}


def personal_warnings(site: SiteTable) -> Iterator[str]:
    """Yield a warning if a job uses personal columns. It quotes no cell."""
    columns = [f"{key[:40]!r} ({content})" for key, content in personal_columns(site).items()]
    if columns:
        problem = "the job uses columns that seem to be personal, and its results can show their values"
        remedy = "list them in data.parameters.ignore, or to keep them, in categorical or numeric"
        yield f"{problem}: {shortened(columns, 6)}; {remedy}"
