"""Decide which parameters of a site's pictures or texts a job may set. No file is read."""

from collections.abc import Mapping
from typing import Any, Final

from pydantic.alias_generators import to_camel

from fedjob_client._datasets.offer import Offer
from fedjob_client._policy.offers import HELD_OUT, merged_parameters
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import RefusedError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import TEXTS
from fedjob_protocol.config import ClientConfig

TEXT_COLUMNS: Final = ("text", "prompt", "answer", "messages")
_REPEATABLE: Final = frozenset({*TEXT_COLUMNS, "label", "heldOut"})
"""Parameters that a job may repeat. With another, acceptance would confirm a guess at the names of files or groups."""


class ExampleOffer(Offer):
    """The terms of pictures or texts."""

    classes: frozenset[str] = frozenset()
    """Keys of the classes that the policy lists."""
    objection: str | None = None
    """Why a site's own trainer may not have the built-in data set. It may still read the files itself."""


def set_parameters(parameters: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the parameters that have a value, by their names in a manifest."""
    return {to_camel(key): value for key, value in (parameters or {}).items() if value is not None}


def class_names(classes: object) -> tuple[str, ...] | None:
    """Return the parameter ``classes`` as names; ``None`` if it is absent or invalid."""
    if type(classes) is int and 0 < classes <= 1000:
        return tuple(map(str, range(classes)))
    if not isinstance(classes, list):
        return None
    return tuple(("yes" if cell else "no") if isinstance(cell, bool) else str(cell) for cell in classes)


def example_parameters(site: SitePolicy, wanted: ClientConfig, reader: str) -> dict[str, Any]:
    """Return the parameters of pictures or texts: the site decides how they are read, and which columns exist.

    Raises:
        RefusedError: The job sets what only the site may.
    """
    name = wanted.data.name
    if site.statistics is None:
        hint = "to allow that, add `statistics: {}` to the site's policy (--site)"
        raise RefusedError(f"statistics: the job needs to count the examples of {name} by class; {hint}")
    asked, own = set_parameters(wanted.data.parameters), set_parameters(site.data[name].model_extra)
    allowed = {"classes", *(_REPEATABLE & own.keys())}
    if asked.get("heldOut") in HELD_OUT and not site.strict:
        allowed.add("heldOut")
    if others := sorted(asked.keys() - allowed):
        hint = "move it from the job's parameters to the site's policy"
        raise RefusedError(f"data: only the site may set {others[0]} of {name}; {hint}")
    if reader == TEXTS and wanted.trainer is None:
        _check_label(name, wanted.model.name, has_label="label" in own)
    if name not in site.require.record_privacy:  # that rule fixes the classes
        _check_classes(name, asked.get("classes"), own.pop("classes", None))
    return merged_parameters(name, asked, own)


def _check_label(name: str, model: str, *, has_label: bool) -> None:
    """Keep texts that are offered for a classifier from a language model, which can repeat them."""
    if has_label and model_traits(model).generates_text:
        hint = "for a language model, the site has to offer its texts without a label"
        raise RefusedError(f"data: {name} is offered only to predict its label; {hint}")
    if not has_label and not model_traits(model).generates_text:
        raise RefusedError(f"data: {name} is offered without a label; name its column as label in the site's policy")


def _check_classes(name: str, asked: object, own: object) -> None:
    """Let a job list the classes of all sites, of which this one has stated its own."""
    listed = class_names(asked)
    if listed is not None and {*map(value_key, class_names(own) or ())} - {*map(value_key, listed)}:
        raise RefusedError(f"data: classes lacks one that the site lists for {name}; add it, or remove the parameter")
