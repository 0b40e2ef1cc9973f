"""Algorithms that put queries within a round."""

import numpy as np

from fedjob_protocol.algorithms import Analysis, Query, Sum, Table, Traits

UNIT = 1000


class Medians(Analysis):
    """The exact lower median of one column per round, in thousandths, by a search in 16 intervals at a time."""

    traits = Traits(trains=False, stops_itself=True, has_queries=True)

    def __init__(self, columns: list[str], padding: int = 0):
        self.columns, self.padding = columns, padding

    def queries(self, state):
        low, high = -(16**6), 16**6
        rows = yield Query((), about="the number of values")
        if self.padding:
            total = yield Query(self.padding, {"padding": 1}, about="multiples of the number of values")
            assert np.array_equal(total, rows * np.arange(self.padding))
        while high - low > 1:
            edges = np.unique(np.linspace(low, high, 17).astype(int))
            counts = yield Query(len(edges), {"edges": edges}, about="values up to each edge")
            first = int(np.argmax(2 * counts >= rows))
            low, high = edges[first - 1], edges[first]
        return state.with_arrays(medians=np.append(state.arrays.get("medians", []), high / UNIT))

    def answer(self, state, query, site):
        column = self.columns[state.round - 1]
        if column not in site.cache:
            values = site.table.numbers(column)
            site.cache[column] = np.sort(np.rint(values[~np.isnan(values)] * UNIT))
        values = site.cache[column]
        if "padding" in query.arrays:
            return len(values) * np.arange(self.padding)
        return np.searchsorted(values, query.arrays["edges"], side="right") if query.arrays else len(values)

    def ask(self, state):
        return {"rows": Sum()}

    def contribute(self, state, site):
        return {"rows": len(site.table)}

    def update(self, state, totals):
        return state.complete() if state.round == len(self.columns) else state

    def report(self, state):
        rows = list(zip(self.columns, state.arrays["medians"].tolist(), strict=True))
        return [Table(title="Medians", columns=["column", "median"], rows=rows)]
