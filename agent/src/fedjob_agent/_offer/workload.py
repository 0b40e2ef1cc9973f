"""The part ``offer``: all that an agent learns from the site's files. It must not import NumPy.

The base class serves a site without the code of tables, which reads no file. ``command`` turns a quoted ``KEY=VALUE``
into the words that apply it. Methods block, and raise `ClientError`.
"""

# ruff: noqa: ARG002 - the defaults ignore arguments that workloads need
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from fedjob_agent._offer.catalogue import stated_offer
from fedjob_agent._offer.changes import Change
from fedjob_agent._offer.consent import described
from fedjob_agent._policy.data_files import is_absent_path
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.offers import is_built_in
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import lacking_tables
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._registry.workloads import part_of_tables

_DRAFTING: Final = "draft a policy from its files"


@dataclass(frozen=True, slots=True)
class Draft:
    """The text of a policy, and the lines that its owner agrees to."""

    text: str
    consent: list[str]


class WorkloadOffer:
    """Compares a policy with the files that it names."""

    def site_offer(self, policy: SitePolicy, state_dir: Path, *, is_sent: bool = True) -> SiteOffer:
        """Return the offer. Only one that ``is_sent`` makes the site remember its numbers of rows."""
        return _unchecked_offer(policy)

    def consent(self, policy: SitePolicy, state_dir: Path | None, command: Callable[[str], str]) -> list[str]:
        """Return the lines that the owner of a policy agrees to."""
        warnings = [str(lacking_tables(name, "check the rows, and refuses all jobs")) for name in _files(policy)]
        return described(policy, _unchecked_offer(policy), warnings=warnings)

    def check_changes(self, policy: SitePolicy, changes: Sequence[Change], command: Callable[[str], str]) -> list[str]:
        """Return the warnings about a changed policy, or refuse it if it does not fit the files."""
        return []

    def draft_policy(
        self,
        data: Mapping[str, str | Path],
        federation: str,
        *,
        approval: str,
        secure: bool,
        code: bool,
        settings: Sequence[str],
    ) -> Draft:
        """Draft a policy for files by their names. ``settings`` are the owner's ``KEY=VALUE``."""
        raise lacking_tables("--data", _DRAFTING)

    def with_data(
        self,
        text: str,
        file: Path,
        federation: str,
        data: Mapping[str, str | Path],
        settings: Sequence[str],
        state_dir: Path | None = None,
    ) -> Draft:
        """Add files to the ``text`` of a policy."""
        raise lacking_tables("--data", _DRAFTING)


def offer_part() -> WorkloadOffer:
    """Return the installed part, or else the defaults."""
    return part_of_tables("offer", WorkloadOffer)


def consent_lines(policy: SitePolicy, state_dir: Path | None = None) -> list[str]:
    """Return the lines for a policy that exists."""
    folder = AgentFolder(state_dir or Path(), is_default=state_dir is None)
    return offer_part().consent(policy, state_dir, command=lambda setting: folder.command(f"set {setting}"))


def _files(policy: SitePolicy) -> list[str]:
    """Return the names of the data sets whose files a built-in data set reads."""
    return [name for name, entry in policy.data.items() if entry.path and is_built_in(policy, name)]


def _unchecked_offer(policy: SitePolicy) -> SiteOffer:
    """Offer no such file. Its listed values stay unpublished too, since they may be the ids of patients."""
    absent = [name for name, entry in policy.data.items() if is_absent_path(entry.path)]
    offer = stated_offer(policy, rows={}, unavailable=[*_files(policy), *absent])
    hidden = {"columns": None, "classes": None}
    data = {name: each.model_copy(update=hidden) if each.is_unavailable else each for name, each in offer.data.items()}
    return offer.model_copy(update={"data": data})
