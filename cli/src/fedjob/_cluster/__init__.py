"""Create, read and diagnose jobs on Kubernetes, with the user's own credentials.

A `Cluster` is one namespace of one API server, and a *document* is an object as that server's JSON. Pods are reached
only through the API server's proxy. Start with `client`; `submission` creates a job, `job` reads one, and `doctor`
checks the cluster. This folder imports `fedjob._manifest`, `fedjob._local` and the operator's API, but not
the library ``kubernetes``.
"""
