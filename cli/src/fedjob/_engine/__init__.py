"""Run jobs on this machine with the operator's loop: processes replace pods, and a file holds the status.

A *run* is one job in its folder, and a *plan* has its options. A *host* is a process with several clients. ``fedjob
server`` runs a series of jobs, its *sessions*. Start with `execution`. This folder imports the operator's local
adapters and all of `fedjob` except `_cli`, `_api` and `_flower`; it starts clients and aggregators as processes, and
never imports them.

Options become one `Plan`, in `fedjob._cli.run` or `fedjob._api.arguments`.
"""
