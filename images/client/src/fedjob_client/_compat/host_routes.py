"""The names that earlier releases gave the routes of a host.

They need a module of their own, since a single client's routes had the same names.
"""

from fastapi import APIRouter

from fedjob_client._compat import step_routes as released
from fedjob_client._program.probe_routes import probe_router
from fedjob_client._program.routes import job_router

init = released.init
train = released.train_hosted
evaluate = released.evaluate_hosted
survey = released.survey_hosted
host_router = APIRouter(routes=[*job_router.routes, *probe_router.routes])
