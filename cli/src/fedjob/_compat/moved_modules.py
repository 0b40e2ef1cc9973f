"""The module paths of `fedjob` that released programs and stored pickles use.

A leading dot stands for this package. `fedjob_protocol._compat.old_names` is the import hook that reads the tables.
"""

from typing import Final

SPLIT: Final[dict[str, list[str]]] = {
    ".__main__": [
        "._cli.commands.options",
        "._cli.commands.managing",
        "._cli.commands.preparing",
        "._cli.commands.results",
        "._cli.commands.root",
        "._cli.commands.running",
        "._engine.security",
    ],
    "fedjob": ["._cli.output", "._errors", "._compat.commands"],
}
"""The modules that still exist, each with those that have taken over some of its names."""

MOVED: Final[dict[str, list[str]]] = {
    "._cli.released": ["._compat.commands"],
    "._results.forecast": ["._results.privacy_forecast"],
    "._results.privacy": ["fedjob_operator._report.privacy"],
    ".child": ["._local.processes", "._local.programs", "._local.http", "._cli.terminal", "._cli.lab", "._observer"],
    ".cluster": ["._cli.cluster", "._cluster.submission"],
    ".describe": ["._results.description", "._cli.describe"],
    ".doctor": ["._cluster.doctor", "._cli.cluster"],
    ".engine": ["._engine.listening", "._cli.signals", "._engine.loop"],
    ".folder": ["._local.folder"],
    ".init": ["._manifest.flower", "._manifest.template", "._cli.init"],
    ".kubectl": ["._compat.commands", "._cluster.client", "._cluster.job", "._results.source"],
    ".logs": ["._local.logs", "._cli.logs", "._compat.commands"],
    ".manifest": [
        "._manifest.reading",
        "fedjob_protocol._storage.yaml_files",
        "._errors",
        "._manifest.writing",
        "._manifest.overrides",
    ],
    ".models": ["._cli.models", "._results.models", "._results.card", "._results.verification"],
    ".page": ["._page"],
    ".page.data": ["._page.data"],
    ".page.serve": ["._page.serve", "._cli.page", "._local.folder"],
    ".partition": ["._results.partition", "._cli.partition"],
    ".predict": ["._results.inputs", "._cli.predict"],
    ".progress": ["._results.progress", "._cli.progress", "._cli.progress_bar", "._cluster.job", "._cli.watch"],
    ".run": [
        "._cli.run",
        "._manifest.checks",
        "._local.downloads",
        "._manifest.trial",
        "._manifest.validation",
        "._cli.checks",
        "._cli.trial",
        "._local.folder",
        "._local.logs",
        "._engine.preparation",
    ],
    ".server": ["._engine.sessions", "._engine.server", "._cli.server"],
    ".show": ["._cli.tables", "._manifest.fields"],
    ".tracking": ["._results.tracking"],
}
"""The paths without a file, each with its successors. With only one, both paths give the same module object."""
