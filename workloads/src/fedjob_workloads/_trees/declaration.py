"""Name and traits of boosted trees. Their algorithm grows them, and `fedjob_workloads._trees.trainer` uses them."""

from fedjob_protocol.declaration import ModelTraits, built_in
from fedjob_workloads._trees.parameters import BOOSTING, TREES, TreeParameters


@built_in(TREES, TreeParameters)
class Trees:
    """The model ``trees``."""

    traits = ModelTraits(
        title="Gradient-boosted trees", algorithm=BOOSTING, is_forest=True, takes_raw_inputs=True, has_open_label=True
    )
    takes_images = False
