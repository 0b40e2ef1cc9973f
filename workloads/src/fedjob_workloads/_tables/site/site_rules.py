"""Hold a loaded job to the rules of a site that reach across jobs and data sets.

The sums of two jobs whose rows differ by one patient show that patient. So a site keeps a history,
and refuses a set of rows that is nearly equal to an earlier one. The client asks the part ``guard`` whenever it has
created a job's trainer. A *trial* compares with the history, but adds nothing.
"""

import os
from pathlib import Path
from typing import TYPE_CHECKING, cast

import numpy as np

from fedjob_client._datasets.offer import Offer, offer_of
from fedjob_client._policy.cohort_state import definition_of
from fedjob_client._policy.job_policy import demands_secure_sums, mandate_of
from fedjob_client._policy.offers import CSV
from fedjob_client._policy.pending_rows import PendingRows
from fedjob_client._policy.policy import Allowance, SiteData, SitePolicy, query_of
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client._policy.records import record_demand
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import ColumnError, DataError, RefusedError
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._storage.object_urls import TEST_PATHS, url_parts
from fedjob_protocol._tables.summary import SURVEYED, Outcome
from fedjob_protocol.config import ClientConfig, DataConfig
from fedjob_workloads._tables.reading.held_out import training_rows
from fedjob_workloads._tables.reading.options import format_among
from fedjob_workloads._tables.site.example_trainer import ExampleTrainer
from fedjob_workloads._tables.site.trainer import TableTrainer, awaits_clearance
from fedjob_workloads._tables.site.used_rows import used_rows
from fedjob_workloads._tables.strict.examples import check_examples
from fedjob_workloads._tables.strict.history import RowHistory
from fedjob_workloads._tables.strict.row_sets import ANALYSED, RowSet
from fedjob_workloads._tables.strict.studies import cohort_conditions, name_mark
from fedjob_workloads._tables.strict.whole_file import WholeFile, _codes, of_examples, read_whole

if TYPE_CHECKING:
    from fedjob_protocol._tables.column_rule import Cell


def guard_rows(
    site: SitePolicy,
    config: ClientConfig,
    context: ClientContext,
    trainer: Trainer,
    folder: Path | None,
    *,
    is_trial: bool = False,
    pending: PendingRows | None = None,
) -> None:
    """Check a job's rows, and add them to the history in a state folder; raise `ClientError`."""
    offer = offer_of(config.data)  # the site's conditions for these data
    limits = site.disclosure
    if offer is None:
        return
    has_differential_privacy = record_demand(config) is not None
    if has_differential_privacy:  # a refusal would tell what the noise hides
        return
    history = None
    if folder is not None:
        mandate = mandate_of(site)
        project = mandate.project if mandate else None
        history = RowHistory(
            folder=folder,
            job=config.job_name,
            offer=offer,
            limits=limits,
            is_trial=is_trial,
            pending=pending,
            continues_jobs=bool(project and ProjectHistory(project.folder).read().has_plain_sums),
            marks=_marks(site, offer.data),
            cohort=cohort_conditions(definition_of(project.document)) if project else (),
        )
    if isinstance(trainer, ExampleTrainer):  # images or texts
        if history:
            history.use(_as_whole_file(trainer), used_rows(trainer.site, columns=(), min_cell=limits.min_cell))
    elif isinstance(trainer, TableTrainer):
        if awaits_clearance(trainer):  # the project's screening compares and stores its rows
            return
        _check_has_rows(site, trainer)
        if history:
            trainer._keep_history(history)  # noqa: SLF001 - no part of the released class
    elif config.data.name not in SURVEYED:  # arrays or csv; under the other names, a custom trainer reads the files
        dataset = trainer.dataset if isinstance(trainer, BuiltinTrainer) else _data_of_own_trainer(context)
        split = dataset.train
        has_classes = config.trainer is not None or model_traits(config.model.name).outcome is not Outcome.VALUES
        check_examples(split, offer, has_classes=has_classes)
        file, row_sets = _used_examples(context.data, offer, split)
        if history:
            history.use(file, row_sets)


def _data_of_own_trainer(context: ClientContext) -> Dataset:
    """Read the data of a custom trainer for the site's checks. The trainer may not have asked for them."""
    try:
        return context.load_data()
    except DataError as error:
        problem = f"the site cannot check its file as the data set {context.data.name}"
        remedy = "if only its own trainer can read it, write `name: own` for it in the site's policy (--site)"
        raise ColumnError(f"{problem}: {error}; {remedy}", f"{problem}; {remedy}") from error


def _marks(site: SitePolicy, name: str) -> tuple[str, ...]:
    """Return the mark of a data set's place, and those of its other names in the policy."""

    def place_of(entry: SiteData) -> str:
        path = str(entry.path)
        sheet = (entry.model_extra or {}).get("sheet")
        return digest_of("place", path if url_parts(path) else os.path.realpath(path), query_of(entry), sheet)

    places = {other: place_of(entry) for other, entry in site.data.items() if entry.path}
    if name not in places:
        return ()
    return (places[name], *(name_mark(other) for other in places if other != name and places[other] == places[name]))


def _as_whole_file(trainer: ExampleTrainer) -> WholeFile:
    """Return a site's examples as the history compares them: an image by its path, and a text by its content."""
    listing = trainer.site.train.listing
    labels = {} if listing.label is None else {"y": _codes(listing.label)}
    return WholeFile(
        rows=listing.table.rows, cells={"x": listing.keys, **labels}, patients=trainer.site.train.table.patients
    )


def _used_examples(data: DataConfig, offer: Offer, split: Split) -> tuple[WholeFile, list[RowSet]]:
    """Return the file of a job on arrays or on ``csv``, and the sets of its rows that the job uses."""
    if data.name != CSV:
        return of_examples(split), [RowSet(ANALYSED, np.arange(len(split)))]
    # Another job may read the same file as a table, so the history gets it in that form.
    form = format_among(data.parameters)
    file = read_whole(data, form, offer, cast("Cell | None", data.parameters.get("group")))
    all_rows = RowSet(ANALYSED, np.arange(file.rows))
    has_test_file = any(map(data.parameters.get, TEST_PATHS))
    if has_test_file:
        return file, [all_rows]
    return file, [RowSet(ANALYSED, training_rows(file.rows, file.patients)), all_rows]


def _check_has_rows(site: SitePolicy, table: TableTrainer) -> None:
    """Refuse to add only zeros to a secure sum, which would then hide the others among fewer sites than they think."""
    rule = site.require.secure_aggregation or site.require.federation_rule
    if rule is None or not demands_secure_sums(site):
        return
    if table.num_examples == 0 and Allowance.CHANGING_ROSTER not in rule.allow:
        remedy = "widen the subset, or add `allow: [ChangingRoster]` to this rule at all sites"
        raise RefusedError(f"require.secureAggregation: a listed site has no row for the study; {remedy}")
