"""Find the fields that a cluster's CRDs lack. The API server would drop them from every object, without an error.

The schemas come from the server's OpenAPI document, which every account may read, unlike the CRDs themselves.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.federation_resource import Federation
from fedjob_operator._api.types import Document, as_object
from fedjob_operator._api.v1alpha1 import API_VERSION, FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.routes import __version__

OPENAPI_PATH: Final = f"/openapi/v3/apis/{API_VERSION}"
UPDATE_CRDS: Final = "upgrade the chart with its CRDs, or run: kubectl apply --server-side --force-conflicts -f crds/"


def crd_problem(openapi: Document) -> str | None:
    """Return what the CRDs in the document at `OPENAPI_PATH` would drop; ``None`` if nothing."""
    schemas = as_object(as_object(openapi.get("components")).get("schemas"))
    by_kind = {name.rpartition(".")[2]: as_object(schema) for name, schema in schemas.items()}
    for model in (FederatedJob, Federation):
        if published := by_kind.get(model.__name__):
            own = model.model_json_schema(by_alias=True)
            parts = {"properties": {name: own["properties"][name] for name in ("spec", "status")}}
            if dropped := [path.removeprefix(".") for path in _dropped(parts, published, own["$defs"], "")]:
                outdated = f"the CRD of {model.__name__} is older than fedjob {__version__}"
                return f"{outdated}, so the cluster would drop {shortened(dropped, 5)}"
    return None


def _dropped(own: Document, published: Document, definitions: Document, path: str) -> Iterator[str]:
    """Yield the paths of the fields in our JSON schema that the published one neither has nor keeps."""
    if "$ref" in own:
        own = definitions[own["$ref"].rpartition("/")[2]]
    for option in own.get("anyOf", ()):
        yield from _dropped(option, published, definitions, path)
    if "items" in own and "items" in published:
        yield from _dropped(own["items"], published["items"], definitions, f"{path}[]")
    known = as_object(published.get("properties"))
    for name, field in own.get("properties", {}).items():
        if name in known:
            yield from _dropped(field, known[name], definitions, f"{path}.{name}")
        elif not published.get("x-kubernetes-preserve-unknown-fields"):
            yield f"{path}.{name}"
