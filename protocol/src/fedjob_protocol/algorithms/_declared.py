"""The traits of a job's algorithm, known without importing it."""

from fedjob_protocol.algorithms._traits import AVERAGING, Traits
from fedjob_protocol.builtin import TRAITS


def traits_of(name: str, declared: Traits | None) -> Traits:
    """Return the traits of a built-in algorithm, else those in the manifest, else those of a strategy with a mean."""
    return TRAITS.get(name) or declared or AVERAGING
