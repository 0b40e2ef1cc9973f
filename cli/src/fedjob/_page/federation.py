"""Serve the coordinator's page: the sites of a federation, their data, and the jobs that wait for them.

Each request asks the hub for its view of sites and jobs, and for the catalogue. ``federation.html`` renders both.
"""

from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from http import HTTPStatus

from jinja2 import Environment, PackageLoader, StrictUndefined, Template
from typing_extensions import override

from fedjob._errors import FedjobError
from fedjob._federation.hub import Hub
from fedjob._page.loopback import PageHandler
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol._federation.catalogue import Catalogue, OfferedColumn, OfferedDataSet
from fedjob_protocol._federation.obstacles import obstacle_of, project_obstacles
from fedjob_protocol._http.loopback import LoopbackServer
from fedjob_protocol._tables.keys import name_key


@dataclass(frozen=True, slots=True)
class _Variant:
    """A column as some sites offer it."""

    column: OfferedColumn
    sites: list[str]


class FederationPage(LoopbackServer):
    """Serves the page of a federation until `close`."""

    def __init__(self, hub: Hub) -> None:
        super().__init__(_Handler)
        self.hub = hub
        self.start()


class _Handler(PageHandler):
    server: FederationPage

    @override
    def _route(self, path: list[str], query: dict[str, str]) -> None:
        match self.command, *path:
            case "GET", "":
                try:
                    status = HTTPStatus.OK
                    page = page_of(self.server.hub.view(), self.server.hub.catalogue())
                except FedjobError as error:
                    status = HTTPStatus.BAD_GATEWAY
                    page = _template().render(view=None, problem=str(error))
                self._send(status, "text/html", page.encode())
            case "GET", ("page.css" | "federation.js") as name:
                self._send_file(name)
            case _:
                self._send(HTTPStatus.NOT_FOUND, "text/plain", b"there is no such page\n")


def page_of(view: FederationView, catalogue: Catalogue) -> str:
    """Return the page as HTML."""
    data: dict[str, dict[str, OfferedDataSet]] = defaultdict(dict)
    for site, offer in catalogue.sites.items():
        if not offer:
            continue
        for name, data_set in offer.data.items():
            data[name][site] = data_set
    return _template().render(
        view=view,
        offers=catalogue.sites,
        data=data,
        columns=_columns,
        lack=obstacle_of,
        project_obstacles=project_obstacles,
    )


@cache
def _template() -> Template:
    environment = Environment(loader=PackageLoader(__package__, "."), autoescape=True, undefined=StrictUndefined)
    environment.filters["some"] = shortened
    return environment.get_template("federation.html")


def _columns(sites: dict[str, OfferedDataSet]) -> list[list[_Variant]]:
    """Return each column with the forms that it has at the sites."""
    by_key: dict[str, dict[object, _Variant]] = defaultdict(dict)
    for site, data in sites.items():
        for column in data.columns or ():
            form = column.kind, column.unit, frozenset(column.categories or ())
            by_form = by_key[name_key(column.name)]  # the key ignores differences of spelling
            variant = by_form.setdefault(form, _Variant(column, sites=[]))
            variant.sites.append(site)
    return [[*variants.values()] for variants in by_key.values()]
