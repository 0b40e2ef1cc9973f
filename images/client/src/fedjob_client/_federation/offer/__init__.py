"""The site's side of the catalogue: draft and change the policy, and tell the coordinator what it offers."""
