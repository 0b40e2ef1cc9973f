"""Build a site's offer for the federation's catalogue, from which a coordinator drafts and checks jobs.

The offer repeats what the policy states, without paths and recoding rules. The site's files add only a rounded number
of rows, and whether they can be read. The agent sends the offer to the hub whenever the policy or a file changes.
"""

import logging
import re
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

from pydantic import ValidationError

from fedjob_agent._policy.data_files import is_absent_path
from fedjob_client._datasets.parameters import first_error
from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.examples import class_names
from fedjob_client._policy.offers import declared_format, has_examples, is_built_in
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_client._policy.terms import allows_site_estimates
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation.catalogue import ApprovalMode, OfferedColumn, OfferedDataSet, SiteOffer
from fedjob_protocol._policy.method_rules import implied_algorithms
from fedjob_protocol.wire import WORD_PATTERN
from fedjob_workloads._tables.offering.profiles import NPZ, FileProfile, read_profiles
from fedjob_workloads._tables.offering.row_counts import published_rows
from fedjob_workloads._tables.offering.withholding import patient_warnings, without_personal_values

MAX_OFFER_BYTES: Final = 1_000_000
"""A hub, like nginx, takes requests of up to 1 MiB."""

_log = logging.getLogger(__name__)


def site_offer(policy: SitePolicy, state_dir: Path, *, is_sent: bool = True) -> SiteOffer:
    """Return the offer. It blocks while the rows are counted; raises `SettingsError`.

    Only an offer that ``is_sent`` makes the site remember its numbers of rows, which later offers then keep to.
    """
    profiles = _counted(policy)
    for name, profile in profiles.items():
        if profile.problem:
            _log.warning("cannot count the rows of %s: %s", name, profile.problem)
        for warning in patient_warnings(policy, name, profile):
            _log.warning("%s: %s", name, warning)
    rows = published_rows(policy, profiles, state_dir, remembers=is_sent)
    offer = stated_offer(policy, rows, unavailable=unavailable_data(policy, profiles))
    return without_personal_values(offer, profiles)


def _counted(policy: SitePolicy) -> dict[str, FileProfile]:
    profiles = read_profiles(policy, policy.data, only_counts=True)
    if len(profiles) > 1 and all(profile.problem for profile in profiles.values()):
        # One file may have crashed the process that read them all, so each gets a process of its own.
        return {name: read_profiles(policy, [name], only_counts=True)[name] for name in profiles}
    return profiles


def unavailable_data(policy: SitePolicy, profiles: Mapping[str, FileProfile]) -> set[str]:
    """Return the names of the data sets whose files are absent or cannot be read."""
    names = {name for name, entry in policy.data.items() if is_absent_path(entry.path)}
    allows_custom_trainer = policy.code == "Ask" or not all(name.startswith(BUILT_IN) for name in policy.trainers)
    for name, profile in profiles.items():
        # A custom trainer may read an npz file that lacks the arrays that our reader expects.
        may_have_other_arrays = allows_custom_trainer and declared_format(policy, name) == NPZ
        # One row can make a file unreadable, and under differential privacy no single row may show.
        has_record_privacy = name in policy.require.record_privacy
        if profile.problem and not may_have_other_arrays and not has_record_privacy:
            names.add(name)
    return names


def stated_offer(policy: SitePolicy, rows: Mapping[str, int], *, unavailable: Collection[str] = ()) -> SiteOffer:
    """Return the offer of a policy with these numbers of rows; raise `SettingsError` if it is too large."""
    secure_rule = policy.require.federation_rule or policy.require.secure_aggregation
    # Allowing some built-in models also allows the algorithms that they need.
    implied = [name for name in implied_algorithms(policy.trainers) if name not in policy.algorithms]
    try:
        offer = SiteOffer(
            data={
                name: _data_set(policy, name, rows.get(name), is_unavailable=name in unavailable)
                for name in policy.data
                if is_data_name(name)
            },
            trainers=policy.trainers,
            bases=tuple(base.stated for base in policy.bases) or None,  # pretrained models, without their folders
            algorithms=(*policy.algorithms, *implied),
            approval=policy.approval or ApprovalMode.ASK,
            trusts_researchers=policy.trust_researchers,
            accepts_code=policy.code == "Ask",
            requires_secure_aggregation=secure_rule is not None,
            allow=tuple(map(str, secure_rule.allow)) if secure_rule else (),
            consents=_consents(policy),
        )
    except ValidationError as error:
        raise SettingsError(f"the policy does not fit into a catalogue: {first_error(error.errors())}") from None
    size = len(offer.model_dump_json(by_alias=True).encode())
    if size > MAX_OFFER_BYTES:
        raise SettingsError(f"the offer has {size:,} bytes, the limit is {MAX_OFFER_BYTES:,}; offer fewer categories")
    return offer


def is_data_name(name: str) -> bool:
    """Return whether a job can name a data set."""
    return len(name) < 64 and bool(re.fullmatch(WORD_PATTERN, name))


def _consents(policy: SitePolicy) -> tuple[str, ...]:
    """Return the fields of ``statistics`` that are true, also by default."""
    if policy.statistics is None:
        return ()
    fields = policy.statistics.model_dump(by_alias=True)
    fields["allowSiteEstimates"] = allows_site_estimates(policy)
    return tuple(key for key, value in fields.items() if value is True)


def _data_set(policy: SitePolicy, name: str, rows: int | None, *, is_unavailable: bool) -> OfferedDataSet:
    entry = policy.data[name]
    columns = tuple(
        OfferedColumn(name=column, kind=terms.kind, unit=terms.unit, categories=terms.categories)
        for column, terms in zip(entry.offer, column_terms(policy, name).values(), strict=True)
    )
    label = None
    classes = None
    if has_examples(policy, name):  # images or texts
        parameters = entry.model_extra or {}
        label = parameters.get("label")
        classes = class_names(parameters.get("classes"))
    return OfferedDataSet(
        format=declared_format(policy, name) if is_built_in(policy, name) else None,
        label=None if label is None else str(label),
        classes=classes,
        rows=None if is_unavailable else rows,
        is_unavailable=is_unavailable,
        columns=columns or None,
        requires_record_privacy=name in policy.require.record_privacy,
    )
