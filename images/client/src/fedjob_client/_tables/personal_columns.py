"""Find the personal columns that a job uses, such as names and postcodes."""

from collections.abc import Iterator

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.personal import personal_content
from fedjob_client._tables.site_table import SiteTable
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.summary import Kind


def personal_columns(site: SiteTable) -> dict[str, str]:
    """Return what each such column seems to have, by its key, unless ``categorical`` or ``numeric`` lists it."""
    usable = [column for column in site.features if column.kind in (Kind.NUMBER, Kind.CATEGORY)]
    contents = {column.key: content for column in usable if (content := personal_content(column))}
    if not contents:
        return {}
    declared = {*map(name_key, (*site.settings.categorical, *site.settings.numeric))}
    return {key: content for key, content in contents.items() if key not in declared}


def personal_warnings(site: SiteTable) -> Iterator[str]:
    """Yield a warning if a job uses personal columns. It quotes no cell."""
    if columns := [f"{key[:40]!r} ({content})" for key, content in personal_columns(site).items()]:
        problem = "the job uses columns that seem to be personal, and its results can show their values"
        remedy = "list them in data.parameters.ignore, or to keep them, in categorical or numeric"
        yield f"{problem}: {shortened(columns, 6)}; {remedy}"
