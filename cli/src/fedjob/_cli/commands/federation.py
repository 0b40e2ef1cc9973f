"""Declare the commands of ``fedjob federation``, with which a coordinator runs the server that sites join, the *hub*.

The docstrings are the help texts. Each command imports its implementation when it runs, so ``--help`` is fast.
"""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from fedjob._cli.commands.options import FILE, FOLDER, ON_CLUSTER, PEM, PORT
from fedjob._cli.commands.root import cli
from fedjob._cli.output import say

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster

NAME = click.argument("name", metavar="NAME")
SITES = click.argument("sites", metavar="[SITE]...", nargs=-1)


@cli.group("federation")
def federation_group() -> None:
    """Coordinate sites that join once, and their projects."""


@federation_group.command("serve")
@NAME
@click.option("--url", metavar="URL", help="Address at which the sites reach the hub. Required at the first start.")
@click.option(
    "--host", help="Address to listen on.  [default: all addresses; only loopback with a loopback URL or --plain]"
)
@click.option("--port", type=PORT, help="Port to listen on.  [default: the port in the URL]")
@click.option("--tls-cert", type=PEM, help="PEM file with a certificate for the URL.  [default: the hub issues one]")
@click.option("--tls-key", type=PEM, help="PEM file with the key of --tls-cert.")
@click.option(
    "--behind-proxy",
    is_flag=True,
    default=None,
    help="Run behind a proxy that presents the proxy's certificate to the sites.",
)
@click.option("--plain", is_flag=True, default=None, help="Listen without TLS, behind a proxy that terminates TLS.")
@click.option("--insecure", is_flag=True, default=None, help="Allow connections without TLS from other machines.")
@click.option("--forget-options", "forgets", is_flag=True, help="Drop the remembered options, apart from the URL.")
@click.option("--open", "opens_page", is_flag=True, help="Open the page of the federation in your browser.")
def serve_command(name: str, forgets: bool, opens_page: bool, **options: Any) -> None:
    """Run a federation's hub and the jobs submitted to it.

    The hub is the server that all sites connect to. Its state is in the folder federations/NAME, which is created at
    the first start and remembers the options until the URL changes. To use another parent folder, set the environment
    variable FEDJOB_FEDERATIONS.
    """
    from fedjob._cli.signals import interrupt_on_signals
    from fedjob._federation.hub_process import HubOptions, served_hub

    interrupt_on_signals()
    requested = HubOptions(**options)
    with suppress(KeyboardInterrupt), served_hub(name, requested, forgets=forgets) as process:
        # This import is slow, so it follows the start of the hub, which the next command of a script waits for.
        from fedjob._cli.serve import serve

        serve(process, requested, opens_page=opens_page)
    say(f"the hub has stopped; resume it with: fedjob federation serve {name}")


@federation_group.command("invite")
@NAME
@SITES
@click.option(
    "--researcher", "researchers", metavar="NAME", multiple=True, help="Invite a researcher instead. Repeatable."
)
@click.option("--out", type=FOLDER, default=".", help="Folder for the files.")
@ON_CLUSTER
def invite_command(
    name: str, sites: tuple[str, ...], researchers: tuple[str, ...], out: Path, cluster: "Cluster | None"
) -> None:
    """Write an invitation file for each site or researcher.

    Send the file SITE.invitation to the site, which passes it to `fedjob-client join`. A researcher passes
    theirs to `fedjob federation login`.

    Invite a site again if its invitation has expired, or if it has lost its key. Without names, the command saves
    the current invitations of all listed sites that have yet to join, and voids none.
    """
    if sites and researchers:
        raise click.UsageError("name either sites, or a researcher with --researcher")
    from fedjob._cli.federation import invite, invite_researchers

    if researchers:
        invite_researchers(name, researchers, out, cluster)
    else:
        invite(name, sites, out, cluster)


@federation_group.command("login")
@click.argument("invitation", metavar="INVITATION", type=FILE)
@click.option("--server-ca", type=PEM, help="PEM file with a further authority to trust, such as your proxy's.")
@click.option("--insecure", is_flag=True, help="Allow a hub without TLS on another machine.")
def login_command(invitation: Path, server_ca: Path | None, insecure: bool) -> None:
    """Log in as a researcher, with the coordinator's invitation.

    This creates your key in ~/.local/state/fedjob/logins, or below XDG_STATE_HOME. You log in once.
    """
    from fedjob._cli.federation import login

    login(invitation, server_ca, insecure=insecure)


@federation_group.command("propose")
@NAME
@click.argument("file", metavar="FILE", type=FILE)
@ON_CLUSTER
def propose_command(name: str, file: Path, cluster: "Cluster | None") -> None:
    """Ask the sites to approve a project, with the analyses that it lists.

    FILE is YAML with name, purpose, researchers, data, columns, analyses and until. To amend the project, change the
    file and propose it again.
    """
    from fedjob._cli.federation import propose

    propose(name, file, cluster)


@federation_group.command("show")
@NAME
@ON_CLUSTER
def show_command(name: str, cluster: "Cluster | None") -> None:
    """Show the sites, their data and columns, the projects and the jobs.

    A researcher sees only their own projects.
    """
    from fedjob._cli.federation import show

    show(name, cluster)


@federation_group.command("page")
@NAME
@click.option("--browser/--no-browser", "has_browser", default=True, help="Open the page in your browser.")
@ON_CLUSTER
def page_command(name: str, has_browser: bool, cluster: "Cluster | None") -> None:
    """Show sites, data and pending approvals in your browser."""
    from fedjob._cli.federation import show_page

    show_page(name, cluster, has_browser=has_browser)


@federation_group.command("remove")
@NAME
@SITES
@click.option("--researcher", metavar="NAME", help="Remove a researcher instead, from all projects.")
@click.option("--project", metavar="NAME", help="End a project instead. Its sites delete their rows for good.")
@ON_CLUSTER
def remove_command(
    name: str, sites: tuple[str, ...], researcher: str | None, project: str | None, cluster: "Cluster | None"
) -> None:
    """Remove sites, a researcher or a project, with immediate effect. Jobs that need them fail."""
    if sum(map(bool, (sites, researcher, project))) != 1:
        raise click.UsageError("name either sites, or a researcher with --researcher, or a project with --project")
    from fedjob._cli.federation import remove

    remove(name, sites, researcher, project, cluster)


@federation_group.command("rotate")
@NAME
@ON_CLUSTER
def rotate_command(name: str, cluster: "Cluster | None") -> None:
    """Replace the hub's key and certificate authority.

    The old key signs the new one, so the sites accept the new key automatically.
    """
    from fedjob._cli.federation import rotate

    rotate(name, cluster)
