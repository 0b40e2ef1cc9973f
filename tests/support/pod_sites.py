"""A federation of real processes whose sites can train in pods, each site on its own `SiteCluster`."""

from pathlib import Path

from tests.support.federations import Agent, Consortium, at_each, confirm, write_patients
from tests.support.site_cluster import SiteCluster
from tests.support.waiting import wait_until

SITE_VARIABLE = "TEST_SITE"
"""The name of the site, which its agent and members have in their environment, but its pods do not."""


class PodConsortium(Consortium):
    """The federation `heart`, whose sites accept code."""

    def __init__(self, folder: Path, *options: object, url: str | None = None) -> None:
        super().__init__(folder, *options, url=url)
        self.clusters = {}

    def add_sites(self, pods, *options, data="patients", write=None, variables=None, confirming=()) -> None:
        """Let sites join and confirm their keys.

        Args:
            pods: The settings of each site's pods; ``None`` for a site that trains in a process.
            options: Further options of `fedjob-client join`.
            data: The name of the data set.
            write: Writes a site's data into its folder with a seed, and returns their path.
            variables: Further variables of some sites' programs.
            confirming: Options of `fedjob-client confirm`.
        """
        assert self.hub
        write = write or (lambda folder, seed: write_patients(folder / "patients.csv", seed))
        self.command("federation", "invite", "heart", *pods)
        for seed, (name, settings) in enumerate(pods.items()):
            self.clusters[name] = self.enter_context(SiteCluster(self.folder / f"cluster-{name}"))
            path = write(self.folder / name, seed)
            own = self._variables(name, settings) | (variables or {}).get(name, {})
            invitation = self.home / f"{name}.invitation"
            agent = Agent(path.parent, invitation, path, "--code", "Ask", *options, data=data, **own)
            self.agents[name] = self.enter_context(agent)
        self.confirm_keys(*confirming)

    def confirm_keys(self, *options):
        """Wait for the offers of all sites, and let them confirm their keys."""
        hub = self.hub
        wait_until(lambda: all(map(hub.catalogue().sites.get, self.agents)), lambda: f"all offers{self.logs()}")
        confirm(self.agents, *options)

    def restart(self, name, settings):
        """Stop a site's agent, and start it on the same state folder with other settings of its pods."""
        agent = self.agents[name]
        agent.process.terminate()
        agent.process.wait()
        agent.variables |= self._variables(name, settings)
        agent.start()

    def approved(self, document, *arguments, sites=None):
        """Start a job that brings code or an image, and approve it at its sites."""
        name = document["metadata"]["name"]
        sites = sites or [*self.agents]
        run = self.run(document, *arguments)
        asked = dict.fromkeys(sites, "AwaitingApproval")
        run.wait_until(lambda: asked.items() <= self.verdicts(name).items(), "the sites' questions")
        at_each([self.agents[site] for site in sites], "approve", name)
        return run

    def assert_nothing_is_left(self):
        """Wait until no cluster has a Job, Secret, pod or process of a training."""

        def leftovers():
            return [left for cluster in self.clusters.values() for left in cluster.leftovers()]

        wait_until(lambda: not leftovers(), lambda: f"the end of {leftovers()}{self.logs()}")

    def logs(self):
        return super().logs() + "".join(cluster.logs() for cluster in self.clusters.values())

    def _variables(self, name, settings):
        pods = {"FEDJOB_PODS": ""} if settings is None else self.clusters[name].variables(**settings)
        return pods | {SITE_VARIABLE: name}
