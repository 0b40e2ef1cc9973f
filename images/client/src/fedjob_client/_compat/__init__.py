"""Released names and stored states of the client, on top of today's code.

Everything here exists only for earlier releases: `moved_modules` maps their import paths, `step_routes` and
`host_routes` have their HTTP routes, `trainer_attributes` upgrades their state files, `audit_lines` reads their audit
logs, and the other modules adapt removed classes and functions. This folder may import any part of the client. Start
with `moved_modules`.
"""
