"""Let a release write the folders of a hub and its sites, with their history of rows, and an unused invitation."""

from tests.released.federation import NAME, Federation
from tests.released.recording.folders import finish
from tests.released.serving import SITES
from tests.support.federations import write_patients


def write_federation(programs, folder):
    """Write the folders after a masked study, which one site approves for the future too, with its answers."""
    with Federation(folder, dict.fromkeys(["hub", *SITES], programs)) as federation:
        federation.serve(f"--url=https://localhost:{federation.port}")
        federation.output("hub", "federation", "invite", NAME, *SITES)
        for seed, site in enumerate(SITES):
            write_patients(folder / site / "patients.csv", seed, rows=80)
            federation.join(
                site, f"../hub/{site}.invitation", "--data=patients=patients.csv", "--yes", "--approval=Policy"
            )
        code = federation.ask(SITES[-1], "keys")["code"]
        for site in SITES:
            federation.output(site, "confirm", code)
        federation.draft("first", "weight ~ age + sex")
        federation.with_stewards(SITES, lambda: federation.output("hub", "run", "first.yaml", "--dir=first"))
        reports = [federation.report_at(site, "first") for site in SITES]
        federation.output("lake", "approve", "first", "--until=2999-12-31", "--runs=5")
        federation.output("hub", "federation", "invite", NAME, "hill")
        expected = {
            "report": reports[0],
            "overview": federation.ask("hub", "federation", "show", NAME),
            "keys": federation.ask("north", "keys"),
            "jobs": federation.ask("north", "jobs"),
        }
    remove_transient_files(folder)
    finish(folder, expected)


def remove_transient_files(folder):
    """Remove logs and locks, and the hub's own .gitignore, which would keep its throwaway keys out of the record."""
    for file in [*folder.rglob("*.log"), *folder.rglob("*.lock"), *folder.rglob(".gitignore")]:
        file.unlink()
