"""Hide small counts, and the counts from which a total would give them away."""

from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain, product

from fedjob_protocol._numerics.scores import Bin


def suppressed(counts: Sequence[int | None], least: int) -> list[int | None]:
    """Hide the small ones among counts whose sum is known; ``None`` is a count that is hidden already.

    Zeros and the smallest large count are hidden with them. The hidden counts could then stand in any order, so even
    a reader who knows this rule cannot work one out.
    """
    if all(count is not None and not 0 < count < least for count in counts):
        return list(counts)
    limit = min((count for count in counts if count is not None and count >= least), default=least)
    return [count if count is not None and count > limit else None for count in counts]


def hidden_cells(counts: Sequence[Sequence[int]], least: int) -> set[tuple[int, int]]:
    """Return the row and column of each cell to hide in a table whose totals are shown as `suppressed` leaves them.

    Lines with a hidden total are hidden as a whole, and count as one line, since their sum can be worked out. The other
    hidden cells are a block in which every line adds up to ``least`` or more. So no difference is a small count, and
    each of its cells could have more than ``least`` values (the bounds of Fréchet).
    """
    rows, columns = (_lines([*map(sum, lines)], least) for lines in (counts, zip(*counts, strict=True)))
    joined = [[sum(counts[i][j] for i, j in product(row, column)) for column in columns] for row in rows]
    block = product(*_block(joined, least))
    return {
        *product(rows[0], chain(*columns)),
        *product(chain(*rows), columns[0]),
        *(cell for row, column in block for cell in product(rows[row], columns[column])),
    }


def _lines(totals: Sequence[int], least: int) -> list[list[int]]:
    """Return the lines with a hidden total, then each other one from the smallest up: the order in which to hide."""
    shown = suppressed(totals, least)
    others = sorted((at for at, total in enumerate(shown) if total), key=totals.__getitem__)
    return [[at for at, total in enumerate(shown) if total is None], *([at] for at in others)]


def _block(table: Sequence[Sequence[int]], least: int) -> tuple[set[int], set[int]]:
    small = [(i, j) for i, row in enumerate(table) for j, count in enumerate(row) if 0 < count < least]
    rows, columns, turned = {i for i, _ in small}, {j for _, j in small}, [*zip(*table, strict=True)]
    while small:
        if (column := _cover([table[at] for at in sorted(rows)], columns, least)) is not None:
            columns.add(column)
        elif (row := _cover([turned[at] for at in sorted(columns)], rows, least)) is not None:
            rows.add(row)
        else:
            break
    return rows, columns


def _cover(lines: Sequence[Sequence[int]], hidden: Collection[int], least: int) -> int | None:
    """Return a further place to hide, if the hidden counts of a line add up to a small one."""
    short = (line for line in lines if sum(line[at] for at in hidden) < least)
    return next((at for line in short for at, count in enumerate(line) if count and at not in hidden), None)


def with_cover(hidden: Collection[str], sizes: Mapping[str, int]) -> set[str]:
    """Add the smallest other site to hidden ones: a total less all other sites would give them away."""
    others = sorted((name for name in sizes if name not in hidden), key=sizes.__getitem__)
    return {*hidden, *others[:1]} if hidden else set()


def merged(ascending: Sequence[Bin], is_enough: Callable[[Bin], bool]) -> list[Bin]:
    """Join neighbouring bins until each is large enough; return none if even all together are not."""
    groups: list[Bin] = []
    for item in ascending:
        groups.append(_joined(groups.pop(), item) if groups and not is_enough(groups[-1]) else item)
    while len(groups) > 1 and not is_enough(groups[-1]):
        groups.append(_joined(groups.pop(), groups.pop()))
    return list(filter(is_enough, groups))


def _joined(one: Bin, other: Bin) -> Bin:
    return Bin(one.rows + other.rows, one.yes + other.yes, one.expected + other.expected)
