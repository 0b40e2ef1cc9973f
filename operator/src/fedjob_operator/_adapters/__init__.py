"""The I/O of the reconcile loop: an implementation of each of its ports.

`http` calls aggregators and clients, and `hub` the hub of a federation. Pods and the job's resource are provided by
`kube` on a cluster, and by `local` as processes and a file. This folder may import all of the operator except its
process: `_driver`, `_health` and `_service`. Start with `http`.
"""
