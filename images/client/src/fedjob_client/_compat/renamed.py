"""The released names of classes and functions that have another name today."""

from fedjob_client._policy.policy import SitePolicy

Site = SitePolicy
CSV_COLUMNS = "sent before round 1: the numbers of columns and classes, and the columns' names or their hashes"
