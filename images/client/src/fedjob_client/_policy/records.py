"""Hold a job to ``require.recordPrivacy``, with which a site demands differential privacy for each row of a data set.

Noise hides the rows in the updates, but an error message or a count of rows has no noise. So the site has to fix the
outcome and the kinds of the columns, and the job may choose almost nothing. This is the last step of a job's admission.
It attaches the site's budget to the job as a `RecordDemand`, which each training then charges.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_client._policy.columns import column_terms
from fedjob_client._policy.offers import set_parameters
from fedjob_client._policy.policy import RecordRule, SitePolicy
from fedjob_client._policy.refusal import refuse
from fedjob_client._policy.terms import site_terms
from fedjob_client.errors import RefusedError
from fedjob_protocol._policy.data_rules import RECORD_RULE
from fedjob_protocol._policy.rules import Stage, objections
from fedjob_protocol._tables.column_terms import ColumnTerms
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import TABLE, Kind
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Message

RULE: Final = RECORD_RULE
FREE_PARAMETERS: Final = frozenset({"classWeights"})
"""Parameters that a job may choose. With any other, an error or a count of rows could answer a guess about the data."""


class RecordDemand(Message):
    """A site's rule for the data of a job."""

    data: str
    """The name of the data set in the policy."""
    rule: RecordRule
    numeric: frozenset[str] = frozenset()
    """The normalised names (keys) of the numeric columns that a job may use; `categorical` has the others."""
    categorical: frozenset[str] = frozenset()

    def check_column(self, key: str, *, is_category: bool) -> None:
        """Raise `RefusedError` unless the site lists a column with this kind, whatever the file has."""
        listed = self.categorical if is_category else self.numeric
        if key not in listed:
            kind = "categorical" if is_category else "numeric"
            raise RefusedError(f"{RULE}: the site does not list the column {key!r} in {kind} of {self.data}")


class DemandingConfig(ClientConfig):
    """A permitted job that carries the site's rule to each of its tasks. A server cannot send this field."""

    record_demand: RecordDemand


def record_demand(config: ClientConfig) -> RecordDemand | None:
    """Return the site's rule for a permitted job, if it has one."""
    return config.record_demand if isinstance(config, DemandingConfig) else None


def with_record_demand(site: SitePolicy, wanted: ClientConfig, allowed: ClientConfig) -> ClientConfig:
    """Check the job that a server has ``wanted``, and add the rule to the form that the rest of the policy ``allowed``.

    Raises:
        RefusedError: The job breaks the rule.
    """
    name = wanted.data.name
    rule = site.require.record_privacy.get(name)
    if rule is None:
        return allowed
    refuse(objections(wanted, site_terms(site), Stage.RECORDS))
    assert wanted.privacy is not None  # a job without differential privacy has just been refused

    by_site = set_parameters(site.data[name].model_extra) if name in site.data else {}
    for key, value in set_parameters(wanted.data.parameters).items():
        if key not in FREE_PARAMETERS and by_site.get(key) != value:
            remedy = "remove it from the job's parameters, or put it into the site's policy"
            raise RefusedError(f"{RULE}: only the site may set {key} of {name}; {remedy}")

    demand = RecordDemand(data=name, rule=rule)
    if allowed.data.name == TABLE:
        offered = column_terms(site, name) if name in site.data else {}
        demand = _with_columns(demand, by_site, offered)
        for column in wanted.privacy.columns or ():
            demand.check_column(name_key(column.name), is_category=column.categories is not None)
    return DemandingConfig.model_construct(**dict(allowed), record_demand=demand)


def _fixes_outcome(by_site: Mapping[str, Any], numeric: frozenset[str]) -> bool:
    """Return whether the site's parameters name the label, and either give its classes or declare it a number."""
    if "label" not in by_site:
        return False
    if by_site.get("classes") or by_site.get("positive"):
        return True
    return name_key(by_site["label"]) in numeric


def _with_columns(demand: RecordDemand, by_site: Mapping[str, Any], offered: Mapping[str, ColumnTerms]) -> RecordDemand:
    """Add the columns of a table whose kinds the policy states; raise `RefusedError` if it leaves too much open."""
    numeric = frozenset(map(name_key, by_site.get("numeric", ())))
    categorical = frozenset(map(name_key, by_site.get("categorical", ())))
    if not _fixes_outcome(by_site, numeric):
        remedy = "its policy needs label, and classes, positive or the label in numeric"
        raise RefusedError(f"{RULE}: the site has not fixed the outcome of {demand.data}; {remedy}")
    if by_site.get("missing") == "Drop":
        problem = "with missing: Drop, the number of rows would reveal how many values each column lacks"
        raise RefusedError(f"{RULE}: {problem}; use Fill in the site's policy")
    numeric |= {key for key, terms in offered.items() if terms.kind is Kind.NUMBER}
    categorical |= {key for key, terms in offered.items() if terms.kind is Kind.CATEGORY}
    return demand.model_copy(update={"numeric": numeric, "categorical": categorical})
