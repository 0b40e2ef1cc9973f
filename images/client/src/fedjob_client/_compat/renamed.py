"""The released names of classes and functions that have another name today."""

from fedjob_client._policy.policy import SitePolicy

Site = SitePolicy
