"""The statistics that clients answer. A new one needs an entry here, and a member of `Purpose`."""

from typing import Any, Final

from fedjob_protocol._statistics.comparison import Comparison
from fedjob_protocol._statistics.evaluation import Evaluation
from fedjob_protocol._statistics.interface import Statistic
from fedjob_protocol._statistics.survey import Survey
from fedjob_workloads._studies.inputs.statistics import InputComparison, InputSurvey

_ALL: Final[tuple[Statistic[Any, Any], ...]] = (Survey(), Comparison(), InputSurvey(), InputComparison(), Evaluation())
STATISTICS: Final[dict[str, Statistic[Any, Any]]] = {each.purpose: each for each in _ALL}
