"""Reword the survey's advice for members, the clients that sites start themselves.

The survey of tables advises users to set entries of ``data.parameters``. But a member takes only some of them from a
job: its site's policy says how its files are read. Before the survey goes into the status, the other names are replaced
by the keys of that policy.
"""

import re
from typing import Final

from fedjob_operator._api.resolve import data_set_name
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.wire import MAX_MESSAGE

JOB_PARAMETERS: Final = frozenset(
    {"label", "time", "event", "positive", "classes", "classWeights"}
    | {"ignore", "categorical", "numeric", "reference", "missing"}
)
"""The parameters that a member takes from a job."""
_PARAMETER: Final = re.compile(r"\bdata\.parameters\.(?P<name>\w+)")


def with_member_advice(spec: FederatedJobSpec, survey: TableSurvey) -> TableSurvey:
    """Return a survey whose lines name the key of the policy for each parameter that only a member's site may set."""
    member_groups = [group for group in spec.client_groups if group.external]
    if not member_groups:
        return survey
    has_only_members = len(member_groups) == len(spec.client_groups)
    data_set = data_set_name(spec, member_groups[0].data) or "NAME"

    def reworded(mention: re.Match[str]) -> str:
        job_field = mention.group()
        parameter = mention["name"]
        if parameter in JOB_PARAMETERS:
            return job_field
        policy_key = f"the site policy's data.{data_set}.{parameter}"
        return policy_key if has_only_members else f"{job_field} or, at an external client, {policy_key}"

    def lines(texts: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(_PARAMETER.sub(reworded, text)[:MAX_MESSAGE] for text in texts)

    return survey.model_copy(
        update={"notes": lines(survey.notes), "warnings": lines(survey.warnings), "errors": lines(survey.errors)}
    )
