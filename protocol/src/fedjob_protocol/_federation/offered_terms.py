"""Read the facts of a site's policy from its offer in the catalogue, so that a coordinator can apply the site's rules.

An offer has no limits and no paths. Such facts stay unknown, and refuse nothing.
"""

from fedjob_protocol._federation.catalogue import OfferedDataSet, SiteOffer
from fedjob_protocol._federation.offered_values import has_words, spellings
from fedjob_protocol._policy.terms import Consents, DataTerms, SiteTerms
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import IMAGES, NO, TEXTS, YES, Kind


def offered_terms(offer: SiteOffer) -> SiteTerms:
    """Return the terms of a site as far as its offer shows them."""
    return SiteTerms(
        has_policy_file=True,
        trainers=offer.trainers,
        algorithms=offer.algorithms,
        bases=dict.fromkeys(offer.bases or ()),  # the pretrained models, without the folders of the site's copies
        data={name: _data_terms(data) for name, data in offer.data.items()},
        record_privacy=frozenset(name for name, data in offer.data.items() if data.requires_record_privacy),
        demands_secure_sums=offer.requires_secure_aggregation,
        consents=offered_consents(offer),
    )


def offered_consents(offer: SiteOffer) -> Consents:
    """Return the statistics that a site allows. Its offer lists every consent that it gives."""
    return Consents(
        small_groups="allowSmallGroups" in offer.consents,
        event_times="allowEventTimes" in offer.consents,
        site_estimates="allowSiteEstimates" in offer.consents,
        quantiles="allowQuantiles" in offer.consents,
    )


def _data_terms(data: OfferedDataSet) -> DataTerms:
    """Return the facts of one data set. A column that is not clearly of classes or of measurements is in no set."""
    class_columns = set()
    number_columns = set()
    for column in data.columns or ():
        is_yes_or_no = spellings(column.categories).keys() == {NO, YES}
        if has_words(column) or is_yes_or_no:
            class_columns.add(name_key(column.name))
        elif column.kind is Kind.NUMBER and data.rows and not column.categories:
            number_columns.add(name_key(column.name))
    return DataTerms(
        format=data.format,
        holds_examples=data.format in (IMAGES, TEXTS),
        label=data.label,
        class_columns=frozenset(class_columns),
        number_columns=frozenset(number_columns),
    )
