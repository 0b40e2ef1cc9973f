"""Decide which parameters of a site's images or texts a job may set.

The site decides how its files are read and which columns exist. A job may list the classes of all sites, and repeat
what the site has stated. This runs when a job is admitted, and reads no file.
"""

from typing import Any, Final

from fedjob_client._datasets.offer import Offer
from fedjob_client._policy.offers import merged_parameters, set_parameters
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.refusal import refuse
from fedjob_client._policy.terms import site_terms
from fedjob_client.errors import RefusedError
from fedjob_protocol._policy.rules import Stage, objections
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol.config import ClientConfig

TEXT_COLUMNS: Final = ("text", "prompt", "answer", "messages")
_REPEATABLE: Final = frozenset({*TEXT_COLUMNS, "label", "heldOut"})
"""Parameters that a job may set to the site's own value. Others may name files or groups, and accepting the job would
confirm its guess at those."""


class ExampleOffer(Offer):
    """The conditions under which a job reads a site's images or texts."""

    classes: frozenset[str] = frozenset()
    """The classes that the policy lists, in the normalised form in which values are compared."""
    objection: str | None = None
    """Why a site's own trainer may not have the built-in data set. It may still read the files itself."""


def class_names(classes: object) -> tuple[str, ...] | None:
    """Return the parameter ``classes`` as names, such as 0, 1, 2 for the count 3; ``None`` if absent or invalid."""
    if type(classes) is int and 0 < classes <= 1000:
        return tuple(map(str, range(classes)))
    if not isinstance(classes, list):
        return None
    return tuple(map(_class_name, classes))


def _class_name(value: object) -> str:
    if isinstance(value, bool):  # YAML reads an unquoted yes or no so
        return "yes" if value else "no"
    return str(value)


def example_parameters(site: SitePolicy, wanted: ClientConfig) -> dict[str, Any]:
    """Return the merged parameters of job and site.

    Raises:
        RefusedError: The job sets what only the site may, or uses the examples for another purpose.
    """
    name = wanted.data.name
    if site.statistics is None:
        remedy = "to allow that, add `statistics: {}` to the site's policy (--site)"
        raise RefusedError(f"statistics: the job needs to count the examples of {name} by class; {remedy}")
    by_job = set_parameters(wanted.data.parameters)
    by_site = set_parameters(site.data[name].model_extra)
    allowed = {"classes", *(_REPEATABLE & by_site.keys())}
    if forbidden := by_job.keys() - allowed:
        remedy = "move it from the job's parameters to the site's policy"
        raise RefusedError(f"data: only the site may set {min(forbidden)} of {name}; {remedy}")
    refuse(objections(wanted, site_terms(site), Stage.LABEL))  # on the purpose for which texts are offered
    if name not in site.require.record_privacy:  # under differential privacy, only the site's own classes count
        site_classes = by_site.pop("classes", None)
        _check_classes(name, class_names(by_job.get("classes")), class_names(site_classes))
    return merged_parameters(name, by_job, by_site)


def _check_classes(name: str, of_job: tuple[str, ...] | None, of_site: tuple[str, ...] | None) -> None:
    """Demand that a job which lists the classes of all sites includes those of this one."""
    if of_job is None or of_site is None:
        return
    if set(map(value_key, of_site)) - set(map(value_key, of_job)):
        raise RefusedError(f"data: classes lacks one that the site lists for {name}; add it, or remove the parameter")
