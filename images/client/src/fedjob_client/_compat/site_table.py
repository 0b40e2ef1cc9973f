"""Let the released call ``SiteTable(data, model)`` read a file as the model's workload does."""

from fedjob_client._tables.site_table import SiteTable
from fedjob_client._tables.workload import trainer_part_of_model


def table_type_of(model: str | None) -> type[SiteTable]:
    """Return the class that reads tables for a built-in model."""
    return trainer_part_of_model(model).table_type
