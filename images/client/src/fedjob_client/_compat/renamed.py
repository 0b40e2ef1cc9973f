"""Names that earlier releases had, for code that still imports them."""

from fedjob_client._policy.policy import SitePolicy

Site = SitePolicy
CSV_COLUMNS = "sent before round 1: the numbers of columns and classes, and the columns' names or their hashes"
