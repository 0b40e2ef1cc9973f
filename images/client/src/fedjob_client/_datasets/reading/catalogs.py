"""Find the SAS catalogue with the value labels of a table. Must not import pyarrow."""

import re


def catalog_locations(location: str) -> list[str]:
    """Return the paths or URLs at which the catalogue of a sas7bdat file may be, by preference."""
    found = re.fullmatch(r"(.*[/\\]|)([^/\\]*)\.sas7bdat", location, re.IGNORECASE)
    return [f"{found[1]}{stem}.sas7bcat" for stem in (found[2], "formats")] if found else []
