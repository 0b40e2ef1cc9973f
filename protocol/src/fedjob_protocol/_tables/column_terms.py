"""The statement of a site's policy about one column in its ``offer``: kind, unit and categories.

A coordinator drafts jobs from these statements, so the reader refuses a file that contradicts them.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from fedjob_protocol._tables.keys import key_among, value_key
from fedjob_protocol._tables.summary import Kind

MAX_LISTED: Final = 20
"""Most values of a column, or classes, that a site publishes without being asked."""
CONTENTS: Final = {
    Kind.NUMBER: "numbers",
    Kind.CATEGORY: "categories",
    Kind.EMPTY: "no values",
    Kind.DATE: "dates",
    Kind.IDENTIFIER: "identifiers",
    Kind.TEXT: "free text",
}
"""The words for each kind of column in messages."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ColumnTerms:
    """The content of a column after any recoding; ``None`` where the policy does not say."""

    kind: Kind | None = None
    unit: str | None = None
    categories: tuple[str, ...] | None = None
    rare_below: int = 1
    """A value with fewer rows need not be among the categories."""

    def unlisted(self, rows: Mapping[str, int]) -> list[str]:
        """Return the values that contradict the categories, given the number of rows for each normalised value."""
        names = self.categories or rows  # without stated categories, every value counts as listed
        # `key_among` matches short answers with long ones, such as "y" with "yes". Either side may have the short one.
        listed = {key_among(value_key(name), rows) for name in names}
        frequent = [key for key, count in rows.items() if count >= self.rare_below]
        return [key for key in frequent if key_among(key, listed) not in listed]
