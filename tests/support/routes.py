"""List all routes of an application, including those that its OpenAPI document leaves out."""

import re


def requests_for(app):
    """Return method and path of a request for each route, with 1 for each parameter."""
    return {(method, re.sub(r"\{.*?\}", "1", route.path)) for route in app.router.routes for method in route.methods}
