"""The error for a workbook with several sheets names an option that works."""

import pytest

from fedjob_agent._offer.changes import in_policy_terms
from tests.integration.steering import invoke
from tests.unit.client.datasets.test_reading import workbook

OPTION = "--set spec.data.parameters.sheet=NAME"


@pytest.mark.costly
def test_the_suggested_option_chooses_the_sheet(tmp_path):
    rows = [["age", "ill"], *([30 + row % 37, row % 2] for row in range(80))]
    (tmp_path / "a.xlsx").write_bytes(workbook(rows, rows))
    command = ("init", "--table", "a.xlsx", "--formula", "ill ~ age")
    refusal = invoke(*command, cwd=tmp_path).output
    assert OPTION in refusal
    sheet = refusal.split("', as with")[0].split("'")[-1]  # the last one listed
    done = invoke(*command, *OPTION.replace("NAME", sheet).split(maxsplit=1), cwd=tmp_path)
    assert done.exit_code == 0, done.output


def test_a_site_is_told_the_key_of_its_policy():
    assert in_policy_terms(OPTION, "patients") == "--set data.patients.sheet=NAME"
