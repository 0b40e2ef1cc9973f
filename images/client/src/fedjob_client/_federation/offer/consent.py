"""Tell a site's owner what the coordinator sees, what stays at the site, and what to check."""

import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

from fedjob_client._datasets.reading.terms import CONTENTS
from fedjob_client._federation.offer.catalogue import stated_offer, unavailable_data
from fedjob_client._federation.offer.changes import Change
from fedjob_client._federation.offer.profiles import FileProfile
from fedjob_client._federation.offer.row_counts import published_rows
from fedjob_client._federation.offer.warnings import Doubts, in_policy_terms
from fedjob_client._federation.offer.withholding import without_personal_values
from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.offers import EXAMPLES
from fedjob_client._policy.policy import BUILT_IN, SitePolicy
from fedjob_protocol._federation.catalogue import ApprovalMode, OfferedColumn, SiteOffer
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.wire import printable

_CONSENTS: Final = {
    "allowSmallGroups": "use groups so small that single rows can show",
    "allowSimilarRows": "use nearly the rows of an earlier job",
    "allowEventTimes": "get sums by the exact time of each event",
    "allowSiteEstimates": "get estimates from this site's rows alone",
    "allowQuantiles": "get the counts that give medians and quartiles",
}


def described(
    policy: SitePolicy, profiles: Mapping[str, FileProfile], state_dir: Path | None, command: Callable[[str], str]
) -> list[str]:
    """Return the lines. ``command`` turns a quoted ``KEY=VALUE`` into the words that apply it."""
    rows = published_rows(policy, profiles, state_dir)
    offer = stated_offer(policy, rows, unavailable=unavailable_data(policy, profiles))
    sections = {
        "The coordinator sees:": _seen(without_personal_values(offer, profiles)),
        "Left out, and hidden from the coordinator and from jobs:": _left_out(policy, profiles, command),
        "Please check (this stays at your site):": (
            f"{name}: {line}" for name in policy.data for line in Doubts(policy, name, command).of(profiles.get(name))
        ),
    }
    lines = []
    for title, section in sections.items():
        if found := [printable(f"  {line}") for line in section]:
            lines += [title, *found]
    return lines


def _seen(offer: SiteOffer) -> Iterator[str]:
    for name, data in offer.data.items():
        unit = "examples" if data.format in EXAMPLES else "rows"
        rows = f"no number of {unit}" if data.rows is None else f"about {data.rows:,} {unit}"
        if data.is_unavailable:
            rows = "unavailable"
        demand = ", only with differential privacy for records" if data.requires_record_privacy else ""
        yield f"data {name}: {data.format or 'no stated format'}, {rows}{demand}"
        width = min(30, max((len(column.name) for column in data.columns or ()), default=0))
        yield from (f"  {column.name:{width}}  {_content(column)}" for column in data.columns or ())
        yield from [f"  label: the column {data.label}"] if data.label else ()
        yield from [f"  classes: {_listed(data.classes)}"] if data.classes else ()
    yield f"trainers: {', '.join(offer.trainers) or 'none'}"
    yield from [f"bases: {', '.join(offer.bases)}"] if offer.bases else ()
    yield f"algorithms: {', '.join(offer.algorithms) or 'none'}"
    is_asked = offer.approval is ApprovalMode.ASK
    yield f"approval: {'a person approves each job' if is_asked else 'all jobs that the policy allows run at once'}"
    yield f"code from the coordinator: {'runs after a person has approved it' if offer.accepts_code else 'never runs'}"
    exceptions = f", but with {' and '.join(offer.allow)}" if offer.allow else ""
    yield f"secure aggregation: {'required' if offer.requires_secure_aggregation else 'not required'}{exceptions}"
    for name in offer.trainers:
        if name.startswith(BUILT_IN) and model_traits(name.removeprefix(BUILT_IN)).is_forest:
            yield f"jobs may get histograms for trees, which can show single rows ({name} in trainers)"
    yield from (f"jobs may {_CONSENTS[consent]} (statistics.{consent})" for consent in offer.consents)


def _listed(values: Iterable[str]) -> str:
    return ", ".join(repr(value) if "," in value else value for value in values)


def _content(column: OfferedColumn) -> str:
    values = _listed(column.categories or ())
    kind = CONTENTS[column.kind] if column.kind else "no stated kind"
    return kind + (f" in {column.unit}" if column.unit else "") + (f": {values}" if values else "")


def _left_out(policy: SitePolicy, profiles: Mapping[str, FileProfile], command: Callable[[str], str]) -> Iterator[str]:
    for name, profile in profiles.items():
        offered = column_terms(policy, name)
        for column in (column for key, column in profile.columns.items() if offered and key not in offered):
            if column.kind is None:
                reason = f"cannot be read: {in_policy_terms(column.problem or '', name)}"
            elif column.caution:
                key = Change(("data", name, "offer", column.name, "kind"), None).key
                reason = f"{column.caution}; to offer it: {command(shlex.quote(f'{key}={column.kind}'))}"
            elif column.kind in (Kind.NUMBER, Kind.CATEGORY):
                reason = "is not offered"
            else:
                reason = f"has {CONTENTS[column.kind]}"
            yield f"{name}: {column.name!r} {reason}"
