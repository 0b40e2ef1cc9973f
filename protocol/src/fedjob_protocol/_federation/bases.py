"""Compare a job's base with those that a site lists. The site and its coordinator use the same rule."""

from collections.abc import Iterable


def split_base(listed: str) -> tuple[str, str | None]:
    """Return the name and the revision in ``NAME`` or ``NAME@REVISION``."""
    name, separator, revision = listed.partition("@")
    return name, revision if separator else None


def matching_base(listed: Iterable[str], base: object, revision: object) -> str | None:
    """Return the entry that allows a job's base. A job without a revision gets the first that is listed."""
    revisions = {text: own for text in listed for name, own in [split_base(text)] if name == base}
    exact = (text for text, own in revisions.items() if own == revision)
    return next(exact, None) or next((text for text, own in revisions.items() if None in (own, revision)), None)
