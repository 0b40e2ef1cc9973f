"""Compare a job's *base*, the pretrained model that it names, with the entries of ``bases`` in a site's policy.

An entry is ``NAME@REVISION``, or ``NAME`` for the newest commit of the main branch, which a site compares with the
job's by the digest of its files. A site and its coordinator use the same rule.
"""

from collections.abc import Iterable


def split_base(listed: str) -> tuple[str, str | None]:
    """Return the name and the revision in ``NAME`` or ``NAME@REVISION``."""
    name, separator, revision = listed.partition("@")
    return name, revision if separator else None


def matching_base(listed: Iterable[str], base: object, revision: object) -> str | None:
    """Return the entry that allows a job's base, or ``None``.

    An entry with the same revision wins. Otherwise the first one counts for which the job or the entry states none.
    """
    revisions = {entry: split_base(entry)[1] for entry in listed if split_base(entry)[0] == base}
    same = [entry for entry, stated in revisions.items() if stated == revision]
    compatible = [entry for entry, stated in revisions.items() if stated is None or revision is None]
    return next(iter(same or compatible), None)
