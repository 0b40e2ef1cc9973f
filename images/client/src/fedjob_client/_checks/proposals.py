"""Propose the parameters ``group``, ``split`` and ``ignore`` for a table.

`fedjob init` writes them into its draft of a manifest. The reader has already guessed which column names the patient,
which marks test rows, and which are personal. A guess is proposed only if the job gives that column no other use.
"""

from fedjob_client._datasets.reading.keys import name_key
from fedjob_client._datasets.reading.options import Wanted
from fedjob_client._datasets.reading.reader import read_table
from fedjob_client._tables.personal_columns import personal_columns
from fedjob_client._tables.site_table import SiteTable
from fedjob_client.data.dataset import path_of
from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import count_patients, patient_total


def proposed_roles(site: SiteTable) -> dict[str, str]:
    """Return the keys of the columns that seem to be ``group`` and ``split``, by these names."""
    settings = site.settings
    table = site.train.table
    if site.design.data_set:
        return _roles_of_examples(site)
    taken = {site.design.label, site.design.time, *map(name_key, (*settings.categorical, *settings.numeric))}
    taken |= site.data_use.named_columns()
    needs_group = settings.group is None and settings.user is None
    needs_split = site.data_use.can_hold_out and settings.model_fields_set.isdisjoint({"held_out", "test_path"})
    roles = {}
    if needs_group and table.likely_group and table.likely_group not in taken:
        roles["group"] = table.likely_group
    if needs_split and table.split_column and table.split_column not in taken:
        roles["split"] = table.split_column
    if len(roles) == 2 and _parts_patients(site, roles["group"], roles["split"]):
        del roles["group"]  # a split by time may mean that; the survey goes on warning of it
    return roles


def proposed_ignore(site: SiteTable) -> dict[str, str]:
    """Return the content of each personal column by its key, unless the job names the column."""
    named = site.data_use.named_columns()
    return {key: content for key, content in personal_columns(site).items() if key not in named}


def _roles_of_examples(site: SiteTable) -> dict[str, str]:
    """Propose ``group`` for pictures or texts, whose survey has the column of a split."""
    table = site.train.table
    key = table.likely_group
    if key is None or key == site.design.label or site.config.parameters.keys() & {"group", "groupPattern", "user"}:
        return {}
    return {"group": key}


def _parts_patients(site: SiteTable, group: str, split: str) -> bool:
    try:
        table = read_table(path_of(site.config), site.settings, Wanted(only=frozenset()).with_roles(group, split))
    except DataError:  # only a job that names these columns has to report it
        return False
    assert table.split is not None
    held_out = count_patients(table.split.is_held_out, table.patients)
    trained = count_patients(~table.split.is_held_out, table.patients)
    return held_out + trained > patient_total(table.rows, table.patients)
