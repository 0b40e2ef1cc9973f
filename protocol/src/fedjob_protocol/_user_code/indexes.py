"""The places from which a job's packages come, with the meaning that the format of its requirements gives them."""

import re
from dataclasses import dataclass, field
from typing import Final

from fedjob_protocol._user_code.requirement_lines import WEB_URL_PATTERN, WEB_URL_RULE

FIRST_FITTING: Final = "unsafe-first-match"
"""uv's name for taking a package from the first index that has a fitting version."""


@dataclass(frozen=True, slots=True)
class Index:
    """An index of packages."""

    url: str
    is_flat: bool = False
    """True for one page with links to all files."""
    absent_codes: tuple[int, ...] = ()
    """The statuses other than 404 with which it says that it lacks a package."""


PYPI: Final = Index("https://pypi.org/simple")
"""It stands for the administrator's index, if there is one."""


def index_at(url: str, *, is_flat: bool = False, absent_codes: tuple[int, ...] = ()) -> Index:
    """Return an index; raise `ValueError` with the end of a sentence about the line that names it."""
    if not re.fullmatch(WEB_URL_PATTERN, url):
        raise ValueError(f"has a URL that {WEB_URL_RULE}")
    if re.fullmatch(r"https://pypi\.(python\.)?org/simple/?", url):
        return PYPI
    is_pytorchs = re.match(r"https://([\w-]+\.)*pytorch\.org/", url)  # it has no logins, and answers 403 for 404
    return Index(url, is_flat, (403,) if is_pytorchs else absent_codes)


@dataclass(slots=True, kw_only=True)
class Indexes:
    """The indexes of one job."""

    searched: list[Index] = field(default_factory=lambda: [PYPI])
    """In their order."""
    main: Index | None = PYPI
    """The one among them that pip's ``--index-url`` replaces."""
    links: list[str] = field(default_factory=list)
    """The URLs of pages with links to further files."""
    pinned: dict[str, Index] = field(default_factory=dict)
    """The only index of some packages, by their canonical names."""
    strategy: str = FIRST_FITTING

    @property
    def named(self) -> set[str]:
        """The URLs other than PyPI's."""
        return {index.url for index in (*self.searched, *self.pinned.values()) if index != PYPI}.union(self.links)

    def add(self, index: Index, *, is_main: bool = False) -> None:
        """Search another index, before PyPI, on which anybody can publish a name."""
        if is_main and self.main:
            self.searched.remove(self.main)
        if is_main or index == self.main:
            self.main = index if is_main and index not in self.searched else None
        if index not in self.searched:
            self.searched.insert(self.searched.index(PYPI) if PYPI in self.searched else len(self.searched), index)
