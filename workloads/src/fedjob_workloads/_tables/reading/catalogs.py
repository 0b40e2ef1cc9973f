"""Find the SAS catalogue with the value labels of a table. Must not import pyarrow.

SAS keeps labels such as 1 = male in a separate file: for ``a.sas7bdat``, in ``a.sas7bcat`` or ``formats.sas7bcat``
beside it. Both the reader and the download from an object store look there.
"""

import re


def catalog_locations(location: str) -> list[str]:
    """Return the paths or URLs at which the catalogue of a sas7bdat file may be, by preference."""
    match = re.fullmatch(r"(.*[/\\]|)([^/\\]*)\.sas7bdat", location, re.IGNORECASE)
    if not match:
        return []
    folder, stem = match.groups()
    return [f"{folder}{stem}.sas7bcat", f"{folder}formats.sas7bcat"]
