"""Hold a job to a site's ``require.recordPrivacy``."""

from collections.abc import Mapping
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.terms import ColumnTerms
from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.policy import RecordRule, SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._tables.summary import TABLE, Kind
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message

RULE: Final = "require.recordPrivacy"
FREE_PARAMETERS: Final = frozenset({"classWeights"})
"""Parameters that a job may choose. With any other, an error or a count of rows could answer a guess about the data."""


class RecordDemand(Message):
    """A site's rule for the data of a job."""

    data: str
    """The name of the data set in the policy."""
    rule: RecordRule
    numeric: frozenset[str] = frozenset()
    """With `categorical`: keys of the columns of a table that a job may use."""
    categorical: frozenset[str] = frozenset()

    def check_column(self, key: str, *, is_category: bool) -> None:
        """Raise `RefusedError` unless the site lists a column with this kind, whatever the file has."""
        if key not in (self.categorical if is_category else self.numeric):
            kind = "categorical" if is_category else "numeric"
            raise RefusedError(f"{RULE}: the site does not list the column {key!r} in {kind} of {self.data}")


class DemandingConfig(ClientConfig):
    """A permitted job with the site's rule, which so reaches every task. A server cannot send this field."""

    record_demand: RecordDemand


def record_demand(config: ClientConfig) -> RecordDemand | None:
    """Return the site's rule for a permitted job, if it has one."""
    return config.record_demand if isinstance(config, DemandingConfig) else None


def with_record_demand(site: SitePolicy, wanted: ClientConfig, allowed: ClientConfig) -> ClientConfig:
    """Add the rule to a job that the rest of the policy allows.

    Raises:
        RefusedError: The job breaks the rule.
    """
    name = wanted.data.name
    rule = site.require.record_privacy.get(name)
    if rule is None:
        return allowed
    if wanted.privacy is None or differential(wanted.privacy, PrivacyUnit.RECORD) is None:
        raise RefusedError(f"{RULE}: a job on {name} needs privacy.differential with unit Record; add it")
    own = _given(site.data[name].model_extra or {}) if name in site.data else {}
    for key, value in _given(wanted.data.parameters).items():
        if key not in FREE_PARAMETERS and own.get(key) != value:
            hint = "remove it from the job's parameters, or put it into the site's policy"
            raise RefusedError(f"{RULE}: only the site may set {key} of {name}; {hint}")
    demand = RecordDemand(data=name, rule=rule)
    if allowed.data.name == TABLE:
        demand = _for_table(demand, own, column_terms(site, name) if name in site.data else {})
        for column in wanted.privacy.columns or ():
            demand.check_column(name_key(column.name), is_category=column.categories is not None)
    return DemandingConfig.model_construct(**dict(allowed), record_demand=demand)


def _given(parameters: Mapping[str, Any]) -> dict[str, Any]:
    return {to_camel(key): value for key, value in parameters.items() if value is not None}


def _for_table(demand: RecordDemand, own: Mapping[str, Any], offered: Mapping[str, ColumnTerms]) -> RecordDemand:
    numeric, categorical = (frozenset(map(name_key, own.get(kind, ()))) for kind in ("numeric", "categorical"))
    if "label" not in own or not (own.get("classes") or own.get("positive") or name_key(own["label"]) in numeric):
        hint = "its policy needs label, and classes, positive or the label in numeric"
        raise RefusedError(f"{RULE}: the site has not fixed the outcome of {demand.data}; {hint}")
    numeric |= {key for key, terms in offered.items() if terms.kind is Kind.NUMBER}
    categorical |= {key for key, terms in offered.items() if terms.kind is Kind.CATEGORY}
    if own.get("missing") == "Drop":
        hint = "use Fill in the site's policy"
        raise RefusedError(f"{RULE}: with missing: Drop, the number of rows would tell the gaps in each column; {hint}")
    return demand.model_copy(update={"numeric": numeric, "categorical": categorical})
