"""Write the trees that a site has received as a file for XGBoost, for `fedjob-client export --format xgboost`.

A checkpoint knows columns and categories only by their keys, which ignore case and spacing. XGBoost needs them as a
table spells them, so this module reads the file that the site's policy offers. The result then fits that site's tables.

The agent's folder has the policy and the received models.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import ClassVar, Final

from fedjob_agent._models.export import check_target_file
from fedjob_agent._models.received import received_by_agent
from fedjob_agent._models.workload import ModelWriter, WorkloadSiteExport
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._datasets.downloads import local_data, local_table
from fedjob_client._policy.policy import query_of
from fedjob_client._training.model_files import read_model_file
from fedjob_client.data.dataset import path_of
from fedjob_client.errors import DataError, SettingsError
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.site.opening.settings import table_settings
from fedjob_workloads._tables.site.preprocessing import wanted_by
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.xgboost_format.features import FileColumn
from fedjob_workloads._trees.xgboost_format.model import XGBOOST, as_xgboost

_LACKS_RULES: Final = (
    "the file lacks the rules of this site's policy for names, units and missing values; apply them to your table first"
)


def _write_xgboost(folder: AgentFolder, job: str, path: Path, *, is_alone: bool, force: bool) -> list[str]:
    received = received_by_agent(folder, job)
    config = received.config
    model = read_model_file(str(received.model_file), None)
    if is_alone:
        raise SettingsError(f"job {config.job_name} has no trees that this site has grown alone; omit --alone")
    if model.preparation is None or not model.preparation.is_raw:  # only trees take their inputs unscaled
        raise SettingsError(f"job {config.job_name} has no trees for XGBoost; omit --format")
    if path.suffix.lower() != ".json":
        raise SettingsError(f"{path}: the file is JSON, and XGBoost goes by the ending; name it {path.stem}.json")
    check_target_file(received, path, force=force)

    data = _offered_table(folder, config.data.name)
    columns = _file_columns(data, model.preparation)
    classes = {key: str(name) for key, name in received.class_names.items()}
    try:
        content, notes = as_xgboost(Forest.of(model.params), model.preparation, columns, classes)
    except ValueError as error:
        raise DataError(f"{received.model_file}: {error}") from None
    write_durably(path, [content])

    settings = table_settings(data)
    if settings.recode or settings.missing_values:
        notes = (*notes, _LACKS_RULES)
    return [f"The trees are in {path}.", *(f"note: {note}" for note in notes)]


def _offered_table(folder: AgentFolder, name: str) -> DataConfig:
    offered = folder.policy().data.get(name)
    if offered is None:
        raise SettingsError(f"the policy has no data {name}, whose file names the columns; offer them again")
    parameters = offered.model_extra or {}  # the entry's other fields, such as recode
    path = offered.path and local_table(offered.path, query_of(offered))
    return local_data(DataConfig(name=TABLE, path=path, parameters=parameters))


def _file_columns(data: DataConfig, preparation: Preparation) -> list[FileColumn]:
    settings = table_settings(data)
    wanted = replace(wanted_by(preparation), allows_idle_rules=True)  # the policy may recode columns that no tree uses
    table = read_table(path_of(data), settings, wanted)
    return [
        FileColumn(
            key=key,
            name=column.name,
            spellings=dict(zip(column.levels, column.spellings, strict=True)),
            is_yes_or_no=column.is_worded,
        )
        for key, column in table.columns.items()
    ]


class TreeSiteExport(WorkloadSiteExport):
    """Adds the format ``xgboost``."""

    formats: ClassVar[Mapping[str, ModelWriter]] = {XGBOOST: _write_xgboost}


SITE_EXPORT: Final = TreeSiteExport()
