"""Gradient boosting of trees, from the sums of all sites' histograms (Chen and Guestrin, "XGBoost", KDD 2016).

Each row's gradient is rounded once, and then only integers are added. So the same training rows give the same trees,
however they are spread over the sites.
"""

from collections.abc import Generator, Mapping, Sequence
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob_protocol._tables.patients import rows_for_patients
from fedjob_protocol.algorithms import (
    Algorithm,
    AlgorithmError,
    Channel,
    DisclosureError,
    Query,
    Result,
    Site,
    State,
    Sum,
    Totals,
    Traits,
)
from fedjob_protocol.declaration import built_in
from fedjob_workloads._trees.boosting.answers import respondent
from fedjob_workloads._trees.boosting.growth import CHANGED, next_round
from fedjob_workloads._trees.boosting.start import forest_of, preparation_of
from fedjob_workloads._trees.boosting.units import total_loss
from fedjob_workloads._trees.parameters import BOOSTING, TRAINING_LOSS, TreeParameters

_HAS_LOSS: Final = "hasLoss"
"""A note from `Boosting.queries` to `Boosting.update`: the earlier trees' unit holds the loss of every row."""


@built_in(BOOSTING, TreeParameters)
class Boosting(TreeParameters, Algorithm):
    """Gradient boosting: add a decision tree in each round, as if the rows of all tables were pooled."""

    traits: ClassVar[Traits] = Traits(trains=False, needs_all_sites=True, has_queries=True, grows_model=True)

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        return {
            "rows": Sum(about="the number of training rows"),
            "loss": Sum(2, about="the loss of the earlier trees, summed over these rows, as two whole numbers"),
        }

    @override
    def check_disclosure(self, state: State, site: Site) -> None:
        if site.min_cell == 1:
            return
        if "leaf rows" not in site.cache:
            site.cache["leaf rows"] = rows_for_patients(site.min_cell, site.table.patients)
        if (least := site.cache["leaf rows"]) > self.min_leaf_rows:
            found = f"this site's groups need {least} rows, and a leaf may have {self.min_leaf_rows}"
            raise DisclosureError(f"statistics.minCell: {found}; set model.parameters.minLeafRows to {least}")

    @override
    def queries(self, state: State) -> Generator[Query, Any, State]:
        before = forest_of(state)
        after = yield from next_round(before, preparation_of(state), self)
        has_loss = before.rounds and before.magnitude[0] == after.magnitude[0]
        return state.replace(model=after.tensors(), notes={_HAS_LOSS: ""} if has_loss else {})

    @override
    def answer(self, state: State, query: Query, site: Site) -> Any:
        with respondent(state, site) as own:
            return own.answer(query, self)

    @override
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        with respondent(state, site) as own:
            return {"rows": len(site.table), "loss": own.loss()}

    @override
    def update(self, state: State, totals: Totals) -> State:
        model, rows = state.model, float(totals["rows"])
        if rows != model["rows"][-int(model["sizes"][-1])]:
            raise AlgorithmError(CHANGED)
        if _HAS_LOSS not in state.notes:
            return state
        loss = total_loss(int(model["classes"][0]), int(model["magnitude"][0]), totals["loss"])
        return state.replace(notes={TRAINING_LOSS: f"{loss / rows:.8g}"})

    @override
    def report(self, state: State) -> Sequence[Result]:
        """Return nothing: the job's report is built from the trees and their evaluation."""
        return ()
