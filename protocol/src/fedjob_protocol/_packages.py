"""The import names of fedjob itself, for all code that tells our modules from those of a user."""

from typing import Final

OUR_PACKAGES: Final = frozenset(
    {
        "fedjob",
        "fedjob_agent",
        "fedjob_aggregator",
        "fedjob_client",
        "fedjob_operator",
        "fedjob_protocol",
        "fedjob_workloads",
    }
)


def is_our_module(name: str) -> bool:
    """Return whether a dotted module name belongs to one of fedjob's packages."""
    return name.partition(".")[0] in OUR_PACKAGES
