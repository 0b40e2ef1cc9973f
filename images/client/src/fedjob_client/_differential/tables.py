"""Hold a model of tables to the columns and classes that the site has fixed.

The server writes the preparation, with the columns and classes, into the model. If it could name any class or column,
the errors of the client would tell it which of them occur in the rows, which no noise hides. So a site that demands
differential privacy for records lists them in its policy.
"""

from fedjob_client._policy.records import record_demand
from fedjob_client._training.wrappers import table_of
from fedjob_client.errors import RefusedError
from fedjob_client.trainer import Trainer
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import NO, YES
from fedjob_protocol.config import ClientConfig


def check_preparation(config: ClientConfig, trainer: Trainer, preparation: Preparation | None) -> None:
    """Raise `RefusedError` if a site with ``require.recordPrivacy`` has not listed a column or a class."""
    demand = record_demand(config)
    table = table_of(trainer)
    if demand is None or preparation is None or table is None:
        return
    for feature in preparation.features:
        demand.check_column(feature.key, is_category=feature.levels is not None)
    design = table.site.design  # the data's parameters, as the site has admitted them
    is_yes_or_no = design.positive is not None
    classes = (NO, YES) if is_yes_or_no else design.classes
    if set(preparation.classes) != set(classes or ()):
        raise RefusedError(f"require.recordPrivacy: the model has other classes than the site lists for {demand.data}")
