"""Error message helpers and retry backoff."""

from fedjob_protocol._codes.errors import backoff_seconds, quote, shortened
from fedjob_protocol._federation.jobs import JobFile


def test_a_long_list_names_its_first_items_and_the_number_of_others():
    assert shortened([1, 2], 2) == "1, 2"
    assert shortened(["a", "b", "c", "d"], 2, "; ") == "a; b; and 2 more"


def test_backoff_doubles_up_to_its_limit():
    assert [backoff_seconds(failures, 0.5, 3) for failures in (1, 2, 3, 4, 10_000)] == [0.5, 1, 2, 3, 3]


def test_a_member_of_an_enumeration_is_quoted_as_its_text():
    assert quote(JobFile.REPORT) == "'report.html'"
