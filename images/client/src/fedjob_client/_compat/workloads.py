"""Let two released names ask a model's workload, although their modules lie below the lookup of workloads."""

from fedjob_client._tables.site_table import SiteTable
from fedjob_client._tables.workload import built_in_factory, trainer_part_of_model

__all__ = ["built_in_factory", "table_type_of"]


def table_type_of(model: str | None) -> type[SiteTable]:
    """Return the class that reads tables for a built-in model."""
    return trainer_part_of_model(model).table_type
