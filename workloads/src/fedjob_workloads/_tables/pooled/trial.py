"""One site's notes on a list of new columns, while the sites count them together.

With the depths of a column at all sites (see `depth`), and the limit k:

    total minus own is at least k, at every site     it has *passed*
    the total is 0                                   it is *cleared* only if it is explained (see `explanation`)
    anything else                                    it has *failed*
"""

from collections.abc import Collection, Iterable, Sequence

from fedjob_workloads._tables.pooled.algebra import owners_of, scaled, telling_rows
from fedjob_workloads._tables.pooled.depth import depths
from fedjob_workloads._tables.pooled.exchange import Counts
from fedjob_workloads._tables.pooled.explanation import Relation, holds, relations
from fedjob_workloads._tables.pooled.ledger import Column, unique
from fedjob_workloads._tables.pooled.submission import ColumnSource, Figure, columns_of


class Trial:
    """Judges each candidate against the earlier columns and the candidates before it.

    The methods are in the order of their use. A ``waived`` earlier column explains no candidate. A ``separable``
    candidate needs 2k at the other sites. Since a depth is at most k, that leaves k without any two sites.
    """

    def __init__(
        self,
        earlier: Sequence[Column],
        candidates: Iterable[Column],
        min_cell: int,
        waived: Collection[Column] = (),
        separable: Collection[Column] = (),
    ) -> None:
        self.earlier = earlier
        self._usable = [column for column in earlier if column not in waived]
        self.candidates = unique(column for column in candidates if column not in self._usable)
        self._min_cell = min_cell
        self._needed = {column: min_cell * (2 if column in separable else 1) for column in self.candidates}
        self._own = dict.fromkeys(self.candidates, 0)
        self._totals: dict[Column, int] = {}
        self._failed: set[Column] = set()
        self.passed: list[Column] = []
        self.relations: dict[Column, Relation] = {}

    def own_depths(self, rows: ColumnSource, *, gives_cover: bool) -> Counts:
        """Return this site's depth of each candidate."""
        if gives_cover and self.candidates and len(rows):
            columns = [*self.earlier, *self.candidates]
            sample = telling_rows(rows, columns, self._min_cell)
            matrix = scaled(rows.matrix(columns, sample))
            found = depths(matrix, owners_of(rows, sample), self._min_cell, first=len(self.earlier))
            self._own = dict(zip(self.candidates, found, strict=True))
        return {(self, column): depth for column, depth in self._own.items()}

    def shortfalls(self, totals: Counts) -> Counts:
        """Flag the candidates whose depth at the other sites is too small. A total up to k needs no flag to fail."""
        self._totals = {column: totals[self, column] for column in self.candidates}
        return {
            (self, column): total - self._own[column] < self._needed[column]
            for column, total in self._totals.items()
            if total > self._min_cell
        }

    def note_shortfalls(self, flags: Counts) -> None:
        """Divide the candidates with any depth into passed and failed ones."""
        for column, total in self._totals.items():
            if total > self._min_cell and not flags[self, column]:
                self.passed.append(column)
            elif total:
                self._failed.add(column)

    def has_failed(self, figure: Figure) -> bool:
        """Return whether the depths alone refuse a figure."""
        return not self._failed.isdisjoint(figure.columns)

    def may_be_at_one_site(self, figure: Figure) -> bool:
        """Return whether a figure may have failed only because a single site has all its depth."""
        return {self._totals[column] for column in self._failed.intersection(figure.columns)} == {self._min_cell}

    def without_depth(self, figures: Iterable[Figure]) -> list[Column]:
        """Return the candidates of some figures that need an explanation."""
        return [column for column in columns_of(figures) if self._totals.get(column) == 0]

    def explain(self, made_up: ColumnSource, columns: Sequence[Column]) -> list[Column]:
        """Find the relations of some candidates, and return those that have none."""
        self.relations = relations(made_up, [*self._usable, *self.passed], columns)
        return [column for column in columns if column not in self.relations]

    def contradictions(self, rows: ColumnSource) -> Counts:
        """Flag the relations that are false at this site."""
        return {(self, column): not holds(rows, column, relation) for column, relation in self.relations.items()}

    def note_contradictions(self, flags: Counts) -> None:
        """Keep the relations that all sites have confirmed."""
        self.relations = {column: relation for column, relation in self.relations.items() if not flags[self, column]}

    def clears(self, *columns: Column) -> bool:
        """Return whether each column was accepted before, has passed, or is explained."""
        return all(column not in self._own or column in self.relations or column in self.passed for column in columns)
