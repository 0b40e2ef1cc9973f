"""The algorithm Boosting, which adds trees to a forest round by round (Chen and Guestrin, "XGBoost", KDD 2016).

Within a round, the aggregator runs `Boosting.queries`, and every site calls `Boosting.answer` for each query. A query
asks for histograms of the rows' gradients, from whose total one more level of the trees is chosen. The usual exchange
of `ask`, `contribute` and `update` then only confirms the number of rows, and records the training loss.

Each row's gradient is rounded once, and then only integers are added. So the same training rows give the same trees,
however they are spread over the sites. A forest's *magnitude* is the power of two that sets the unit of these integers.
"""

from collections.abc import Generator, Mapping, Sequence
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob_protocol._numerics.patients import rows_for_patients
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
from fedjob_workloads._trees.boosting.answers import cached_respondent
from fedjob_workloads._trees.boosting.growth import CHANGED, next_round
from fedjob_workloads._trees.boosting.start import forest_of, preparation_of
from fedjob_workloads._trees.boosting.units import total_loss
from fedjob_workloads._trees.parameters import BOOSTING, TRAINING_LOSS, TreeParameters

_HAS_LOSS: Final = "hasLoss"
"""A note from `Boosting.queries` to `Boosting.update` that the sites' loss can be read.

They sum it for the earlier trees, at those trees' magnitude. If that had to grow, some rows' losses were cut off.
"""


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
        if site.min_cell == 1:  # the site allows groups of any size
            return
        if "leaf rows" not in site.cache:
            site.cache["leaf rows"] = rows_for_patients(site.min_cell, site.table.patients)
        least_rows = site.cache["leaf rows"]
        if least_rows > self.min_leaf_rows:
            problem = f"this site's groups need {least_rows} rows, and a leaf may have {self.min_leaf_rows}"
            raise DisclosureError(f"statistics.minCell: {problem}; set model.parameters.minLeafRows to {least_rows}")

    @override
    def queries(self, state: State) -> Generator[Query, Any, State]:
        before = forest_of(state)
        after = yield from next_round(before, preparation_of(state), self)
        has_same_magnitude = before.magnitude[0] == after.magnitude[0]
        has_loss = before.rounds > 0 and has_same_magnitude
        return state.replace(model=after.tensors(), notes={_HAS_LOSS: ""} if has_loss else {})

    @override
    def answer(self, state: State, query: Query, site: Site) -> Any:
        with cached_respondent(state, site) as respondent:
            return respondent.answer(query, self)

    @override
    def contribute(self, state: State, site: Site) -> Mapping[str, Any]:
        with cached_respondent(state, site) as respondent:
            return {"rows": len(site.table), "loss": respondent.loss()}

    @override
    def update(self, state: State, totals: Totals) -> State:
        model = state.model
        rows = float(totals["rows"])
        last_root = -int(model["sizes"][-1])  # the last tree's first node, counted from the end of all nodes
        if rows != model["rows"][last_root]:
            raise AlgorithmError(CHANGED)
        if _HAS_LOSS not in state.notes:
            return state
        (classes,) = model["classes"]
        (magnitude,) = model["magnitude"]
        loss = total_loss(int(classes), int(magnitude), totals["loss"])
        return state.replace(notes={TRAINING_LOSS: f"{loss / rows:.8g}"})

    @override
    def report(self, state: State) -> Sequence[Result]:
        """Return nothing: the job's report is built from the trees and their evaluation."""
        return ()
