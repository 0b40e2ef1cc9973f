"""Propose the parameters ``group``, ``split`` and ``ignore`` for a table.

`fedjob init` writes them into its draft of a manifest. The reader has already guessed which column names the patient,
which marks test rows, and which are personal. A guess is proposed only if the job gives that column no other use.
"""

from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.site.personal_columns import personal_columns
from fedjob_workloads._tables.site.site_table import SiteTable


def proposed_roles(site: SiteTable) -> dict[str, str]:
    """Return the keys of the columns that seem to be ``group`` and ``split``, by these names."""
    settings = site.settings
    table = site.train.table
    has_images_or_texts = bool(site.design.data_set)
    if has_images_or_texts:
        return _roles_of_examples(site)
    taken = {site.design.label, site.design.time, *map(name_key, (*settings.categorical, *settings.numeric))}
    taken |= site.data_use.named_columns()
    needs_group = settings.group is None and settings.user is None
    sets_test_rows = bool(settings.model_fields_set & {"held_out", "test_path"})
    needs_split = site.data_use.can_hold_out and not sets_test_rows
    roles = {}
    if needs_group and table.likely_group and table.likely_group not in taken:
        roles["group"] = table.likely_group
    if needs_split and table.split_column and table.split_column not in taken:
        roles["split"] = table.split_column
    return roles


def proposed_ignore(site: SiteTable) -> dict[str, str]:
    """Return the kind of content of each personal column by its key, unless the job names the column."""
    named = site.data_use.named_columns()
    return {key: content for key, content in personal_columns(site).items() if key not in named}


def refuse_unread_draft(site: SiteTable) -> None:
    """Raise `DataError` if a draft that had read this table would have set more parameters."""
    if proposed_roles(site) or proposed_ignore(site):
        raise DataError("the table needs further parameters, so the manifest has to be drafted from it")


def _roles_of_examples(site: SiteTable) -> dict[str, str]:
    """Propose only ``group`` for images or texts: their survey already reports the column of a split."""
    table = site.train.table
    key = table.likely_group
    names_patients = bool(site.config.parameters.keys() & {"group", "groupPattern", "user"})
    if key is None or key == site.design.label or names_patients:
        return {}
    return {"group": key}
