"""Declare the name and the traits of the model ``trees``, gradient-boosted trees on tables.

``make generate`` copies them into the protocol's table of built-ins. From the traits, the programs learn that such a
job runs the algorithm Boosting, and how its table is prepared, without importing any code of trees.
"""

from fedjob_protocol.declaration import ModelTraits, built_in
from fedjob_workloads._trees.parameters import BOOSTING, TREES, TreeParameters


@built_in(TREES, TreeParameters)
class Trees:
    """Gradient-boosted trees for a ``table``, with cross-entropy for classes or the squared error for a number."""

    traits = ModelTraits(
        title="Gradient-boosted trees",
        algorithm=BOOSTING,
        takes_raw_inputs=True,  # nothing is scaled, and missing values stay
        has_open_label=True,  # the label's values decide between classes and a number
        uses_all_cores=True,
        is_forest=True,
    )
    takes_images = False
