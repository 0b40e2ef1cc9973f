"""The built-in data sets: read them from files, hold examples out, and divide them among clients.

Each data set registers a function with ``@built_in``. `digits`, `mnist`, `cifar10`, `synthetic` and `npz` give arrays.
Tables, images and texts are read by a workload.

`partition` and `whole_groups` divide one data set among the clients of a simulation. A member brings its own
file, which a job may read only as the site's `offer` says.

A *side* of a split is training, validation or test. An example's *owner* is the index of the client that gets it.

This folder imports only `fedjob_client.data`, the client's errors and the protocol. Start with `registry`.
"""
