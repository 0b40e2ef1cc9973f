"""Direct the survey's advice to the policies of members, which do not let a job say how their files are read."""

import re
from typing import Final

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.wire import MAX_MESSAGE

JOB_PARAMETERS: Final = frozenset(
    {"label", "time", "event", "positive", "classes", "classWeights"}
    | {"ignore", "categorical", "numeric", "reference", "missing"}
)
"""The parameters that a member takes from a job."""
_PARAMETER: Final = re.compile(r"\bdata\.parameters\.(\w+)")


def with_member_advice(spec: FederatedJobSpec, survey: TableSurvey) -> TableSurvey:
    """Return a survey whose lines name the key of the policy for each parameter that only a member's site may set."""
    members = [group for group in spec.client_groups if group.external]
    if not members:
        return survey
    name = next((data.name for data in (members[0].data, spec.data) if data and data.name), "NAME")

    def reworded(parameter: re.Match[str]) -> str:
        if parameter[1] in JOB_PARAMETERS:
            return parameter[0]
        key = f"the site policy's data.{name}.{parameter[1]}"
        return key if len(members) == len(spec.client_groups) else f"{parameter[0]} or, at a member, {key}"

    def lines(texts: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(_PARAMETER.sub(reworded, text)[:MAX_MESSAGE] for text in texts)

    return survey.model_copy(
        update={"notes": lines(survey.notes), "warnings": lines(survey.warnings), "errors": lines(survey.errors)}
    )
