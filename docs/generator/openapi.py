"""The OpenAPI documents of the programs. Aggregator and client also serve theirs at ``/openapi.json``."""

import json
import tempfile
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from pydantic.json_schema import models_json_schema

from fedjob_aggregator._app import Settings as AggregatorSettings
from fedjob_aggregator._app import create_app as create_aggregator
from fedjob_aggregator._app import create_service
from fedjob_aggregator._federation.admin_routes import federation_routes, job_routes
from fedjob_aggregator._federation.admin_service import AdminService
from fedjob_aggregator._federation.folder import HubFolder
from fedjob_aggregator._federation.project_routes import coordinator_routes, researcher_routes
from fedjob_aggregator._federation.server import TITLE
from fedjob_aggregator._federation.site_routes import agent_routes, login_routes
from fedjob_aggregator._federation.site_service import SiteService
from fedjob_aggregator._federation.state import HubState, Timing
from fedjob_client.app import create_app as create_client
from fedjob_client.settings import Settings as ClientSettings
from fedjob_protocol._http.application import SCHEMA_PATH, Application
from fedjob_protocol.algorithms._results import WorkloadResult
from fedjob_workloads._studies.schemas.result import StudyResult


def aggregator_api() -> str:
    """Return the aggregator's document."""
    with tempfile.TemporaryDirectory() as folder:
        settings = AggregatorSettings(folder=Path(folder), sessions=True)
        service = create_service(settings, boot_id="documentation", wall_clock=_wall_clock)
        try:
            return _with_studies(create_aggregator(settings, service).openapi)
        finally:
            service.stop()
            service.store.close()


def _with_studies(document: dict[str, Any]) -> str:
    """Describe the results of studies, which the aggregator keeps without knowing their format."""
    _, study = models_json_schema([(StudyResult, "validation")], ref_template=SCHEMA_PATH + "{model}")
    schemas = document["components"]["schemas"]
    del schemas[WorkloadResult.__name__]
    for name, schema in study["$defs"].items():
        if schemas.setdefault(name, schema) != schema:
            raise SystemExit(f"the aggregator and the studies each have a message {name}; rename one")
    document["components"]["schemas"] = dict(sorted(schemas.items()))
    return _document(document).replace(SCHEMA_PATH + WorkloadResult.__name__, SCHEMA_PATH + StudyResult.__name__)


def client_api() -> str:
    """Return the client's document."""
    return _document(create_client(ClientSettings(), None).openapi)


def hub_api() -> str:
    """Return the document of a hub's two ports. The routes that it forwards are the aggregator's."""
    with tempfile.TemporaryDirectory() as path, closing(HubFolder(Path(path))) as folder:
        state = HubState(folder, "documentation", "http://localhost", has_authority=False, timing=Timing())
    sites, admin = SiteService(state), AdminService(state, None)
    routers = [login_routes(sites), agent_routes(sites), federation_routes(admin), job_routes(admin)]
    routers += [researcher_routes(admin.requests), coordinator_routes(admin.requests)]
    return _document(Application(TITLE, routers, lambda *_: None, is_documented=False).openapi)


def _document(document: dict[str, Any]) -> str:
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _wall_clock() -> datetime:
    return datetime.min.replace(tzinfo=UTC)
