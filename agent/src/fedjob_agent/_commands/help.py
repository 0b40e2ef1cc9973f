"""Group the commands in ``fedjob-client --help`` by task, with an example for each."""

from typing import Final

from cyclopts import App, Group

TASKS: Final = (
    (
        "Join a federation",
        "join north.invitation --data patients=patients.csv",
        ("join", "consent", "keys", "confirm", "service"),
    ),
    ("Decide on jobs and projects", "show study", ("jobs", "show", "approve", "reject", "page")),
    ("Control what this site allows", "set limits.jobs=2", ("set", "offer", "check", "ledger", "forget")),
    ("Use the results", "compare risk", ("predict", "compare", "export")),
    ("Replace the key, or leave", "rotate", ("rotate", "leave")),
    ("Prepare for a single job, without a federation", "key --state-dir state", ("key",)),
)
"""The heading of each task, the arguments of its example, and its commands in the order of use."""


def group_by_task(app: App) -> None:
    """Arrange the help of a program that has all its commands."""
    for position, (title, example, names) in enumerate(TASKS):
        group = Group(title, help=f"`$ fedjob-client {example}`", sort_key=position)
        for rank, name in enumerate(names):
            app[name].group = group
            app[name].sort_key = rank
    about = Group("About this program", sort_key=len(TASKS) + 1)
    for flag in ("--help", "--version"):
        app[flag].group = about


WITHOUT_COMMAND: Final = Group(
    "Without a command: run a client of a single job",
    help="`$ fedjob-client --server-url http://127.0.0.1:9000 --data patients=a.csv`",
    sort_key=len(TASKS),
)
