"""The public interface of algorithms, which docs/contribute/algorithms.md explains.

An *algorithm* is a federated computation in steps. In each step it names the *channels* that every site fills, such as
a mean or a sum, and computes its next *state* from their totals. Its *traits* tell the engine how to run it. Start with
`_interface`. Every program imports this package, so it needs no NumPy, and imports only schemas and declarations.
"""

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
