"""Build a site's offer for the federation's catalogue, from which a coordinator drafts and checks jobs.

The offer repeats what the policy states, without paths and recoding rules. The site's files add only a rounded number
of rows, and whether they can be read. The agent sends the offer to the hub whenever the policy or a file changes.
"""

import re
from collections.abc import Collection, Mapping
from typing import Final

from pydantic import ValidationError

from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.examples import class_names
from fedjob_client._policy.offers import declared_format, has_examples, is_built_in
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.terms import allows_site_estimates
from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._federation.catalogue import ApprovalMode, OfferedColumn, OfferedDataSet, SiteOffer
from fedjob_protocol._policy.method_rules import implied_algorithms
from fedjob_protocol.wire import WORD_PATTERN

MAX_OFFER_BYTES: Final = 1_000_000
"""A hub, like nginx, takes requests of up to 1 MiB."""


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
