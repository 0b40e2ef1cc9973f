"""Parts of the OpenAPI document of a federation's hub, shared by the routes for sites and for the coordinator."""

from collections.abc import Mapping
from typing import Any, Final

from starlette.responses import Response

from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._http.application import described, parameter

JOB: Final = parameter("job", "path", "Unique id of the job.", kind="string")
FILE: Final = parameter("file", "path", f"One of {', '.join(JobFile)}.", kind="string")
PROJECT: Final = parameter("project", "path", "Name of the project.", kind="string")
POLL: Final = (
    parameter("wait", "query", "Seconds to wait for another tag than `seen`, at most 60."),
    parameter("seen", "query", "Tag of the last answer.", kind="string"),
)
BYTES: Final = {"application/octet-stream": {"schema": {"type": "string", "format": "binary"}}}


def described_without_json(content: Mapping[str, Any] | None, **arguments: Any) -> dict[str, Any]:
    """Return the options of a route that answers without JSON. ``content`` has its media types, or is ``None``."""
    status = 200 if content else 204
    route = described(gives=None, status=status, **arguments)
    route["openapi_extra"]["responses"][str(status)]["content"] = dict(content or {})
    return route | {"response_class": Response}
