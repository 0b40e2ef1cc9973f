"""Open a client's table for one job, and derive summaries and examples from it.

`TableTrainer` has one `TableSource`. The source reads the file on first use, and again if the model needs a column in
another kind than the reader has guessed. It does not decide whether the site accepts the job: `TableGuard` does. The
preparation arrives with the model.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from typing import ClassVar, Final

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.offer import offer_of
from fedjob_client._models.family import family_of
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import ArchitectureError, ColumnError
from fedjob_client.trainer import ClientContext
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._statistics.screening import hides_rows
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import UNUSABLE, Outcome, Question, SiteSummary
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.reading.options import Wanted
from fedjob_workloads._tables.site.declared import declared_features, declared_kinds
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.preprocessing import examples, substitutions, wanted_by
from fedjob_workloads._tables.site.rows import PreparedRows
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.statistics import summarise

_SHARED_DESIGN_FIELDS: Final = ("outcome", "label", "time", "positive", "roles", "has_formula")
"""The fields of `Design` in which a site has to agree with the model."""


@dataclass(frozen=True, slots=True)
class TableJob:
    """A job as one client has received it."""

    config: ClientConfig
    context: ClientContext
    limits: Disclosure
    """The site's limits on the statistics that leave it."""
    algorithm: Algorithm | None = None
    """The algorithm of a simulation, which replaces the one that `config` names."""
    clearance: Clearance | None = None
    """Set in a project of three or more sites, which opens the table anew once the sites have accepted the job."""


class TableSource:
    """Reads the table of a model that has inputs and a label. A workload subclasses it to read another view."""

    table_type: ClassVar[type[SiteTable]] = SiteTable

    def __init__(self, job: TableJob) -> None:
        config = job.config
        self.config = config
        self.context = job.context
        self.limits = job.limits
        self.algorithm = job.algorithm
        self.clearance = job.clearance
        self.traits = job.algorithm.traits if job.algorithm else config.traits
        has_custom_trainer = bool(config.trainer)
        self.model_name = None if has_custom_trainer else config.model.name
        self.family = None if has_custom_trainer else family_of(config.model)
        """The likelihood of a built-in regression."""
        self.offer = offer_of(config.data)
        """The terms of a member's policy for this file; ``None`` if the job's owner has the file."""

    @cached_property
    def site(self) -> SiteTable:
        """The client's table. It is read on first use, since most model servers have none."""
        if self.config.privacy is None:
            return self._read(None)
        has_noise = self.config.privacy.differential is not None  # a refusal would then show a single cell
        site = self._read(replace(declared_kinds(self.config.privacy.columns), refuses_lookalikes=not has_noise))
        site.features = declared_features(site, self.declared_columns)
        return site

    @property
    def declared_columns(self) -> tuple[DeclaredColumn, ...]:
        """The entries of ``privacy.columns`` that apply to this table."""
        if self.config.privacy is None:
            return ()
        return self.config.privacy.columns or ()

    @property
    def is_own_client(self) -> bool:
        """True if the job's owner has started this client, and it has the limits of such a client."""
        return self.limits == OWN_CLIENT and not self.context.is_member

    def weight(self, rows: int) -> int:
        """Return what the server learns of this site's number of rows, besides the total under masks."""
        if self.clearance:
            return 1
        config = self.config
        return min(rows, 1) if hides_rows(config.project, config.site_algorithm.name, config.privacy) else rows

    def training_rows(self) -> Rows:
        """Return the training rows of a model that has every usable column as an input."""
        train, _ = self.site.used(self.site.usable_keys())
        return train

    def count_without_summary(self) -> int | None:
        """Return ``None``, so that the client summarises and checks its table at its start.

        A subclass that needs neither returns the number of training rows.
        """
        return None

    def settle_label(self, outcome: Outcome) -> None:
        """Take the label for classes or for values, as the survey decides. Most models leave it no such choice."""

    def summarise(self, question: Question) -> SiteSummary:
        """Summarise the table within the site's limits."""
        return summarise(self.site, question, self.limits)

    def table_for(self, preparation: Preparation) -> SiteTable:
        """Return the table as a model needs it. Raise `ClientError` if it does not fit, as after a missed survey."""
        data_set = preparation.design.data_set
        if data_set:  # images or texts
            raise ArchitectureError(f"the model was trained on the data set {data_set}, but this client has a table")
        kinds = self._corrected_kinds(preparation)
        if kinds is not None:
            self.site = self._read(kinds)
        self.settle_label(preparation.design.outcome)
        for name in _SHARED_DESIGN_FIELDS:
            here = getattr(self.site.design, name)
            in_model = getattr(preparation.design, name)
            if here != in_model:
                raise ColumnError(f"data.parameters: {name} is {here} here, but {in_model} in the model; use the same")
        return self.site

    def examples(self, rows: Rows, preparation: Preparation) -> Split:
        """Encode some rows for a trainer."""
        trains_classifier = preparation.design.outcome is Outcome.CLASSES and self.traits.trains
        dtype = np.float32 if trains_classifier else np.float64
        is_built_in = not self.config.trainer
        return examples(rows, preparation, dtype, may_be_sparse=is_built_in)

    def substitutions(self, preparation: Preparation) -> Iterable[str]:
        """Describe the cells that the encoding replaces, for the site's own log."""
        if preparation.design.outcome is Outcome.NONE:
            return ()
        return substitutions(self.site.train.table, preparation, fills=not self.site.design.drops_missing)

    def algorithm_view(self, rows: Rows, preparation: Preparation, dataset: Dataset | None) -> PreparedRows:
        """Return the object that an algorithm sees as ``site.table`` in a round."""
        return PreparedRows(rows, preparation, dataset, self.family)

    def _corrected_kinds(self, preparation: Preparation) -> Wanted | None:
        """Return the kinds for a second reading, if the first took an input for identifiers, dates or text."""
        columns = self.site.train.table.columns
        kinds = {columns[feature.key].kind for feature in preparation.inputs if feature.key in columns}
        return wanted_by(preparation) if kinds & UNUSABLE else None

    def _read(self, kinds: Wanted | None) -> SiteTable:
        return self.table_type(self.config.data, self.model_name, kinds, self.context.shared_data)
