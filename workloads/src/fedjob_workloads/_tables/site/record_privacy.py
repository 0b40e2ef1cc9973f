"""Hold a model of tables to the columns and classes that the site has fixed.

The server writes the preparation, with the columns and classes, into the model. If it could name any class or column,
the errors of the client would tell it which of them occur in the rows, which no noise hides. So a site that demands
differential privacy for records lists them in its policy.
"""

from fedjob_client._policy.records import RecordDemand
from fedjob_client.errors import RefusedError
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import NO, YES, Design


def check_listed(demand: RecordDemand, design: Design, preparation: Preparation) -> None:
    """Raise `RefusedError` if a site with ``require.recordPrivacy`` has not listed a column or a class.

    ``design`` has the data's parameters, as the site has admitted them.
    """
    for feature in preparation.features:
        demand.check_column(feature.key, is_category=feature.levels is not None)
    is_yes_or_no = design.positive is not None
    classes = (NO, YES) if is_yes_or_no else design.classes
    if set(preparation.classes) != set(classes or ()):
        raise RefusedError(f"require.recordPrivacy: the model has other classes than the site lists for {demand.data}")
