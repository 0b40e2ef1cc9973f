"""Recognise a full ResourceQuota, and explain one that demands requests or limits which the pods of a job lack.

The latter usually refuses every role at once, and the usual repair is in the chart, not in the manifest. So the
refusals of all roles become one message.
"""

import re
from collections.abc import Iterable
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._kubernetes.errors import ApiRefusedError

_REFUSAL: Final = re.compile(r"(spec\.[\w\[\]]+)[^:]*: .*failed quota: (\S+): must specify (.*)")
"""A field, and the API server's words: ``must specify limits.cpu for: client,proxy; limits.memory for: client``."""
_LIKE_AGGREGATOR: Final = ("spec.aggregator", "spec.results")
_MAX_ROLES: Final = 12


def is_quota(error: ApiRefusedError) -> bool:
    """Return whether an object is refused because a quota is used up."""
    return error.status == 403 and "exceeded quota" in str(error)


def unmet_quota(refusals: Iterable[str]) -> str | None:
    """Return one message for those refusals of pods that lack resources; each begins with its field of the spec."""
    matches = [match for refusal in refusals if (match := _REFUSAL.match(refusal))]
    if not matches:
        return None
    resources = set()
    roles = []
    values = set()
    for field, _, demands in (match.groups() for match in matches):
        resources.update(re.findall(r"(?:^|; )(\S+)", demands))
        containers = sorted({name for names in re.findall(r"for: ([\w,-]+)", demands) for name in names.split(",")})
        roles.append(f"{field} (container {', '.join(containers)})" if containers else field)
        values.add("jobs.aggregator.resources" if field in _LIKE_AGGREGATOR else "jobs.client.resources")
    return (
        f"failed quota: {matches[0][2]}: must specify {', '.join(sorted(resources))} "
        f"for the pods of {shortened(roles, _MAX_ROLES, ', ')}; "
        f"the chart sets them for fedjob's containers in {' and '.join(sorted(values))}"
    )
