"""The OpenAPI documents of both programs, as the programs themselves serve them at ``/openapi.json``."""

import json
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from fedjob_aggregator.app import Settings as AggregatorSettings
from fedjob_aggregator.app import create_app as create_aggregator
from fedjob_aggregator.app import create_service
from fedjob_client.app import create_app as create_client
from fedjob_client.settings import Settings as ClientSettings


def aggregator_api() -> str:
    """Return the aggregator's document."""
    with tempfile.TemporaryDirectory() as folder:
        settings = AggregatorSettings(folder=Path(folder), sessions=True)
        service = create_service(settings, boot_id="documentation", wall_clock=_wall_clock)
        try:
            return _document(create_aggregator(settings, service).openapi)
        finally:
            service.stop()
            service.store.close()


def client_api() -> str:
    """Return the client's document."""
    return _document(create_client(ClientSettings(), None).openapi)


def _document(document: dict[str, Any]) -> str:
    return json.dumps(document, indent=2, ensure_ascii=False) + "\n"


def _wall_clock() -> datetime:
    return datetime.min.replace(tzinfo=UTC)
