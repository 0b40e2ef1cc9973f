"""Name and traits of boosted trees. Their algorithm grows them, and `fedjob_client._forest` uses them."""

from fedjob_protocol._trees.parameters import BOOSTING, TREES, TreeParameters
from fedjob_protocol.declaration import ModelTraits, built_in


@built_in(TREES, TreeParameters)
class Trees:
    """The model ``trees``."""

    traits = ModelTraits(title="Gradient-boosted trees", algorithm=BOOSTING, is_forest=True)
    takes_images = False
