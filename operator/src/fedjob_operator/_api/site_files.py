"""The settings that decide which files of a commit go to the sites of a federation."""

from fedjob_operator._api.code import groups_with_code, imported_modules, site_code
from fedjob_operator._api.resolve import script_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._user_code.preparation import SiteFiles
from fedjob_protocol._user_code.settings import entry_modules


def site_files(spec: FederatedJobSpec) -> SiteFiles | None:
    """Return the settings if sites get a commit. The job's pods get the same bundle, so their trainers count too."""
    code = site_code(spec)
    if code is None or code.git is None:
        return None
    groups = groups_with_code(spec)
    commands = [command for command in map(script_of, groups) if command]
    server_app = spec.model.parameters.get("serverapp")  # a Flower client takes the initial model from it
    apps = [module for group in groups if group.trainer for module in entry_modules(group.trainer, [server_app])]
    return SiteFiles(
        include=code.include or (),
        scripts=tuple(command.script for command in commands),
        modules=tuple(sorted({*imported_modules(spec, groups), *apps})),
        args=tuple(argument for command in commands for argument in command.args),
    )
