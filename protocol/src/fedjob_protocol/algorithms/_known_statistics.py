"""The statistics that clients answer. A new one needs an entry here, and a member of `Purpose`."""

from typing import Any, Final

from fedjob_protocol.algorithms._comparison import Comparison
from fedjob_protocol.algorithms._evaluation import Evaluation
from fedjob_protocol.algorithms._statistic import Statistic
from fedjob_protocol.algorithms._study_inputs import InputComparison, InputSurvey
from fedjob_protocol.algorithms._survey import Survey

_ALL: Final[tuple[Statistic[Any, Any], ...]] = (Survey(), Comparison(), InputSurvey(), InputComparison(), Evaluation())
STATISTICS: Final[dict[str, Statistic[Any, Any]]] = {each.purpose: each for each in _ALL}
