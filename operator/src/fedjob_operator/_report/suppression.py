"""Decide which counts a report hides. Every table of a report is built with these rules.

Hiding a small count is not enough where the total is shown: with 3, 20 and 40 of 63, a reader would subtract. So
further cells are hidden as its cover. The literature on disclosure control calls these primary and secondary
suppression.

A *telling* zero is hidden in the same way: if no patient of a ward lacks a diagnosis, a reader knows that of each.
Other zeros, such as that of the missing values, say nothing about anybody.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import chain, product

from fedjob_protocol._tables.summary import MIN_CELL, SurveyedSite


def min_cell(sites: Sequence[SurveyedSite]) -> int:
    """Return the smallest count of rows that a report shows: the ``min_count`` of the other functions.

    Each site has its own limit, and the strictest decides. A site may go below the default, `MIN_CELL`, for what it
    sends to the job, but a report has more readers and never does.

    Limits count patients. If the limit is 5 and a patient can have 3 rows, 12 rows may be of only 4 patients, so the
    result is 13.
    """
    site_limits = [site.summary.min_cell for site in sites]
    min_patients = max([MIN_CELL, *site_limits])
    rows_per_patient = max((site.summary.patient_rows or 1 for site in sites), default=1)
    return (min_patients - 1) * rows_per_patient + 1


def is_small(count: float, min_count: int) -> bool:
    """Return whether a count could identify patients."""
    return 0 < count < min_count


def telling_zeros(levels: Sequence[int | None], min_count: int) -> set[int]:
    """Return the indices of the zeros among a group's counts by value. A group without any value has none."""
    if min_count <= 1 or not any(levels):
        return set()
    return {index for index, count in enumerate(levels) if count == 0}


def is_revealing(levels: Sequence[int], min_count: int) -> bool:
    """Return whether a group's counts by value have a small one or a telling zero."""
    return any(is_small(count, min_count) for count in levels) or bool(telling_zeros(levels, min_count))


def is_constant(mean: float, deviation: float) -> bool:
    """Return whether a mean is the value of every row. The sums leave an error of rounding in the deviation."""
    return deviation <= 1e-7 * abs(mean)


def suppressed(counts: Sequence[int | None], min_count: int, zeros: Collection[int] = ()) -> list[int | None]:
    """Hide the small ones and the telling ``zeros`` among counts whose sum is known; ``None`` is a hidden count.

    All zeros and the smallest large count are hidden with them. The hidden counts could then stand in any order, so
    even a reader who knows this rule cannot work one out. With a ``min_count`` of 5, ``[3, 0, 20, 40]`` becomes
    ``[None, None, None, 40]``, and ``[0, 20, 40]`` stays unless its zero is telling.
    """
    needs_cover = bool(zeros) or any(count is None or is_small(count, min_count) for count in counts)
    if not needs_cover:
        return list(counts)
    large_counts = [count for count in counts if count is not None and count >= min_count]
    cover = min(large_counts, default=min_count)
    return [None if count is None or count <= cover else count for count in counts]


def shown_causes(causes: Mapping[str, int], excluded: int, min_count: int) -> dict[str, int | None]:
    """Hide the small ones among the causes for which some rows are ``excluded``. A row may have several."""
    shown = {cause: rows for cause, rows in causes.items() if rows >= min_count}
    # The excluded rows less the shown counts would be those of the hidden causes.
    remainder = excluded - sum(shown.values())
    if shown and is_small(remainder, min_count):
        smallest = min(shown, key=shown.__getitem__)
        del shown[smallest]
    return {cause: shown.get(cause) for cause in causes}


def with_cover(hidden: Collection[str], sizes: Mapping[str, int]) -> set[str]:
    """Add the smallest other site or group to hidden ones: a total less all the others would reveal them."""
    others = [name for name in sizes if name not in hidden]
    if not hidden or not others:
        return set(hidden)
    smallest = min(others, key=lambda name: sizes[name])
    return {*hidden, smallest}


def hidden_cells(
    counts: Sequence[Sequence[int]], min_count: int, zeros: Collection[tuple[int, int]] = ()
) -> set[tuple[int, int]]:
    """Return the row and column of each cell to hide in a table whose totals are shown as `suppressed` leaves them.

    ``zeros`` are the cells with a telling zero. A total of 0 is telling if one of its cells is.

    A *line* is a row or a column. Lines with a hidden total are hidden as a whole, and count as one line, since their
    sum can be worked out. The other hidden cells are a block in which every line adds up to ``min_count`` or more. So
    no difference is a small count, and each cell could have more than ``min_count`` values (the bounds of Fréchet).

    With a ``min_count`` of 5, the 2 below takes the next smallest column and row with it::

         2  20  70          -   -  70
        30  40  80    ->    -   -  80
        50  60  90         50  60  90
    """
    row_groups = _line_groups(counts, min_count, {row for row, _ in zeros})
    column_groups = _line_groups(_transposed(counts), min_count, {column for _, column in zeros})

    def total(rows: Sequence[int], columns: Sequence[int]) -> int:
        return sum(counts[row][column] for row, column in product(rows, columns))

    grouped_counts = [[total(rows, columns) for columns in column_groups] for rows in row_groups]
    sensitive = set()
    for (row, rows), (column, columns) in product(enumerate(row_groups), enumerate(column_groups)):
        count = grouped_counts[row][column]
        has_telling_zero = any(cell in zeros for cell in product(rows, columns))
        if is_small(count, min_count) or (count == 0 and has_telling_zero):
            sensitive.add((row, column))
    block_rows, block_columns = _hidden_block(grouped_counts, sensitive, min_count)

    rows_with_hidden_total = row_groups[0]
    columns_with_hidden_total = column_groups[0]
    hidden = set(product(rows_with_hidden_total, chain(*column_groups)))
    hidden.update(product(chain(*row_groups), columns_with_hidden_total))
    for row, column in product(block_rows, block_columns):
        hidden.update(product(row_groups[row], column_groups[column]))
    return hidden


def _transposed(table: Sequence[Sequence[int]]) -> list[tuple[int, ...]]:
    return list(zip(*table, strict=True))


def _line_groups(lines: Sequence[Sequence[int]], min_count: int, with_zeros: Collection[int]) -> list[list[int]]:
    """Group the indices of lines in the order in which they serve as a cover.

    The first group has all lines with a hidden total, and may be empty. Each other line follows as a group of one, from
    the smallest total up. Lines whose total is shown as 0 can cover nothing, and are left out.
    """
    totals = [sum(line) for line in lines]
    shown_totals = suppressed(totals, min_count, [index for index in with_zeros if not totals[index]])
    with_hidden_total = [index for index, total in enumerate(shown_totals) if total is None]
    others = [index for index, total in enumerate(shown_totals) if total]
    others.sort(key=totals.__getitem__)
    return [with_hidden_total] + [[index] for index in others]


def _hidden_block(
    table: Sequence[Sequence[int]], sensitive: Collection[tuple[int, int]], min_count: int
) -> tuple[set[int], set[int]]:
    """Return the rows and columns of a block with all ``sensitive`` cells, grown until no line of it is small."""
    rows = {row for row, _ in sensitive}
    columns = {column for _, column in sensitive}
    by_column = _transposed(table)
    while True:
        further_column = _next_cover([table[row] for row in sorted(rows)], columns, min_count)
        if further_column is not None:
            columns.add(further_column)
            continue
        further_row = _next_cover([by_column[column] for column in sorted(columns)], rows, min_count)
        if further_row is None:
            return rows, columns
        rows.add(further_row)


def _next_cover(lines: Sequence[Sequence[int]], hidden: Collection[int], min_count: int) -> int | None:
    """Return a further index to hide, if the counts of some line at the ``hidden`` indices add up to too little."""
    for line in lines:
        if sum(line[index] for index in hidden) >= min_count:
            continue
        for index, count in enumerate(line):
            if count and index not in hidden:
                return index
    return None
