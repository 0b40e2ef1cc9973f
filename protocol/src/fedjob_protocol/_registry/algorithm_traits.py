"""Facts about a job's algorithm that programs need without importing it.

The traits of built-in algorithms come from a generated table, which also has the classes of their parameters.
"""

from collections.abc import Mapping
from typing import Any, Final, Protocol, cast, runtime_checkable

from fedjob_protocol._registry.builtin import STRATEGIES, TRAITS, WORKLOAD_OF_ALGORITHM
from fedjob_protocol.algorithms._traits import AVERAGING, Traits

IN_SCHEMA: Final = {name: STRATEGIES[name] for name in STRATEGIES if name not in WORKLOAD_OF_ALGORITHM}
"""The classes of the parameters that the CRD checks, by algorithm.

The CRD has one type for each parameter's name, which also binds a user's strategy. So it leaves out the algorithms of
workloads, such as studies: a user may mean something else by their ``model``, ``subset`` or ``depth``.
"""


def traits_of(name: str, declared: Traits | None) -> Traits:
    """Return the traits of a built-in algorithm, else those in the manifest, else those of a strategy with a mean."""
    return TRAITS.get(name) or declared or AVERAGING


@runtime_checkable
class _HasSiteForm(Protocol):
    """Parameters of a built-in algorithm that sites get in another form than the manifest has."""

    def for_sites(self) -> Mapping[str, Any]:
        """Return the parameters to send."""


def parameters_for_sites(name: str, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the parameters of an algorithm as sites get them; raise `ValidationError` if they cannot be converted."""
    kind = STRATEGIES.get(name)
    if kind is None or not issubclass(kind, _HasSiteForm):
        return parameters
    return cast("_HasSiteForm", kind.model_validate(parameters)).for_sites()
