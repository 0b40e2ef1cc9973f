"""Run jobs on this machine with the operator's loop: processes replace pods, and a file holds the status.

A *plan* has the options of a run. The *wanted* job is that of the manifest, as opposed to the one that a resumed run
has stored. The *fork server* has imported our programs, and starts each client and aggregator as a copy of itself.

Start with `execution`. This folder imports the operator's local adapters and all of `fedjob` except `_cli`, `_api` and
`_flower`; it starts clients and aggregators as processes, and never imports them.

Options become one `Plan`, in `fedjob._cli.run` or `fedjob._api.arguments`.
"""
