"""The built-in data sets: read them from files, hold examples out, and divide them among clients.

Each data set registers a function with ``@built_in``. `digits`, `mnist`, `cifar10`, `synthetic`, `npz` and `csv_table`
give arrays at once. `table`, and ``images`` and ``texts`` in `media`, first need the *survey*, in which the sites agree
on columns and classes; `fedjob_client._tables` does that. `reading` parses tables of all formats.

A *partition* divides one data set among the clients of a simulation (`partition`, `users`, `whole_groups`). A *member*
is a site that brings its own file, and its *offer* says how a job may read it (`offer`, `csv_guard`).

This folder imports only `fedjob_client.data`, the client's errors and the protocol. Start with `registry`.
"""
