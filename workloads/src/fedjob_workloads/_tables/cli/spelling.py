"""Show the levels in a study's warnings as the files spell them: ``Stage=III`` for ``Stage=iii``.

The status has only keys, which ignore case and spacing. The spellings are in the survey, in the record of round 0.
"""

import re
from collections.abc import Sequence

from fedjob._errors import FedjobError
from fedjob._local.folder import RunFolder
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_workloads._tables.paper.columns import is_categorical, name_of, spelling
from fedjob_workloads._tables.survey.columns import BySite, by_column


def with_spelt_levels(lines: Sequence[str], folder: RunFolder, job: FederatedJob) -> Sequence[str]:
    """Return messages about a run with the files' spellings; unchanged if its survey cannot be read."""
    try:
        records = RunFolder(folder.path).rounds(job, limit=1)  # the caller keeps its position in the log
    except FedjobError:
        return lines
    sites = [site for record in records if record.survey for site in record.survey.sites]
    for column in filter(is_categorical, by_column(sites).values()):
        lines = [_spelt(line, column) for line in lines]
    return lines


def _spelt(line: str, column: BySite) -> str:
    keys = {level.key for summary in column.values() for level in summary.levels}
    any_key = "|".join(map(re.escape, sorted(keys, key=len, reverse=True)))
    name = r"[\W_]*".join(re.findall(r"[^\W_]+", name_of(column)))  # a formula may write other separators
    call_end = r"(?:,[^()]*)?\)"  # as in factor(Stage) or relevel(Stage, "II")
    term = rf"(?<![\w.])((?i:{name})`?(?:{call_end})?`?=)({any_key})(?!\w)"
    return re.sub(term, lambda match: match[1] + spelling(column, match[2]), line)
