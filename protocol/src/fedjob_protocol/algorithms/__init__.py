"""The interface of algorithms; docs/contribute/algorithms.md explains it. Importing this package needs no NumPy."""

from fedjob_protocol.algorithms._channels import UPDATE, Channel, Each, Mean, Query, Sum, Totals
from fedjob_protocol.algorithms._interface import Algorithm, AlgorithmError, Analysis, DisclosureError, State
from fedjob_protocol.algorithms._results import Curve, Result, Table, Text
from fedjob_protocol.algorithms._site import Site, Training
from fedjob_protocol.algorithms._traits import Traits

__all__ = [
    "UPDATE",
    "Algorithm",
    "AlgorithmError",
    "Analysis",
    "Channel",
    "Curve",
    "DisclosureError",
    "Each",
    "Mean",
    "Query",
    "Result",
    "Site",
    "State",
    "Sum",
    "Table",
    "Text",
    "Totals",
    "Training",
    "Traits",
]
