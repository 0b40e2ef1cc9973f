"""The health and readiness routes of a client process, for Kubernetes' probes and for people."""

from fastapi import APIRouter
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_client._gpu import cuda_available
from fedjob_client._program.routes import service_of
from fedjob_protocol._codes import routes
from fedjob_protocol._http.application import Status, described

probe_router = APIRouter(tags=["simple"])


@probe_router.get(routes.HEALTH_PATH, **described(Status))
def health(request: Request) -> Response:
    """Return status, version and job."""
    # Not a coroutine, so that it runs in a thread: the first call of the GPU's driver takes a moment.
    service = service_of(request)
    job = service.host or service.loaded  # a host is one process with many clients
    body: dict[str, object] = {"status": "ok"}
    if service.host:
        body["clients"] = service.host.config.hosts
    else:
        body["cuda_available"] = cuda_available()
    body["backend"] = service.backend()
    if job:
        body["index"] = job.config.index
        body["job"] = job.config.job_name
    else:
        body["index"] = service.settings.index or 0
        body["job"] = None
    body["version"] = routes.__version__
    return JSONResponse(body)


@probe_router.get(routes.READY_PATH, **described(Status))
async def ready(_request: Request) -> Response:
    """Return success: the client serves only after trainer and data are loaded."""
    return JSONResponse({"status": "ready"})
