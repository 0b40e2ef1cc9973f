"""Report how the arms overlap, as a histogram of the propensity score in each.

An interval with a small count is joined with its neighbours. The counts 2, 30, 9 and 4 of four tenths become 32 and 13
in two fifths. The figure shows shares per tenth, so that a wider interval does not look fuller.
"""

from collections.abc import Sequence
from typing import Final

from fedjob_operator._report.suppression import is_small
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Chart, ChartPoint, Series
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.weighted_arms import arm_levels, arm_titles, hides_sizes
from fedjob_workloads._studies.paper.wording import Wording


class ScoreInterval(Answer):
    """The rows of one arm within an interval of the propensity score."""

    group: str
    """The value of the treatment."""
    start: float
    """The lower end of the interval."""
    end: float
    """Its upper end."""
    rows: int
    """The number of rows, without weights."""


OVERLAP: Final = RecordList(
    "overlap", ScoreInterval, "With `propensity`: the histogram of the score in each arm.", keys=("group", "start")
)


def _write(words: Wording, report: Paper) -> Passage | None:
    stored = words.result.propensity
    if stored is None or not stored.arms[0].histogram:
        return None
    is_incomplete = any(sum(arm.histogram) != arm.rows for arm in stored.arms)
    if is_incomplete or hides_sizes(stored, report):
        return Passage(notes=["there is no histogram of the propensity scores, since it would reveal a small count"])
    groups = zip(arm_levels(words, stored), stored.arms, strict=True)
    by_arm = [_intervals(group, arm.histogram, report.min_cell) for group, arm in groups]
    caption = "Overlap of the propensity scores before weighting. Intervals with small counts are joined"
    if stored.has_moved_counts:
        caption += ". Sites moved their own small counts towards the arm's median, so the tails are too short"
    chart = Chart(
        name="overlap",
        caption=caption,
        x_label="Propensity score",
        y_label="Share of the arm per tenth (%)",
        series=tuple(map(_outline, arm_titles(words, stored), by_arm)),
        x_ticks=(0, 0.2, 0.4, 0.6, 0.8, 1),
    )
    return Passage(records={OVERLAP: [each for intervals in by_arm for each in intervals]}, exhibits=[chart])


def _intervals(group: str, counts: Sequence[int], min_count: int) -> list[ScoreInterval]:
    """Join each small count with its neighbour towards the largest. Their total must not be small."""
    rows = list(counts)
    edges = [position / len(counts) for position in range(len(counts) + 1)]
    while small := [position for position, count in enumerate(rows) if is_small(count, min_count)]:
        has_more_after = small[0] <= rows.index(max(rows))
        first = small[0] if has_more_after else small[0] - 1
        rows[first : first + 2] = [rows[first] + rows[first + 1]]
        del edges[first + 1]
    return [
        ScoreInterval(group=group, start=edges[position], end=edges[position + 1], rows=count)
        for position, count in enumerate(rows)
    ]


def _outline(name: str, intervals: Sequence[ScoreInterval]) -> Series:
    total = sum(each.rows for each in intervals)
    points = [ChartPoint(x=0, y=0)]
    for each in intervals:
        tenths = 10 * (each.end - each.start)
        points.append(ChartPoint(x=each.start, y=100 * each.rows / total / tenths))
    return Series(name=name, points=(*points, ChartPoint(x=1, y=0)), shape="Steps")


TOPIC: Final = Topic(place=Place.DESIGN, lists=(OVERLAP,), write=_write)
