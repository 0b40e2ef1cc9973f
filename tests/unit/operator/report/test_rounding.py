"""A metric in a report is rounded once."""

import pytest

from fedjob_operator._report.numerals import number_text
from fedjob_operator._report.performance import rounded


@pytest.mark.parametrize(
    ("value", "text"),
    [(0.08251, "0.083"), (0.075515, "0.076"), (0.060543, "0.061"), (0.04549, "0.045"), (0.0002451, "0.00025")],
)
def test_a_metric_is_printed_like_its_exact_value(value, text):
    assert number_text(rounded(value), 3) == number_text(value, 3) == text
