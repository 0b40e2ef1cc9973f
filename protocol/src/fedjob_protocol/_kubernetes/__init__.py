"""The client of Kubernetes' API server, for the operator, the command line and a site. It needs the extra ``kubernetes``.

A `login` has the server and its credentials, which the library ``kubernetes`` reads from a `kubeconfig` or from a pod's
ServiceAccount. Requests go through the blocking `client`, or through a `session` in an event loop, and both follow the
same `retries`. Objects are plain JSON, since the library's generated models are slow to import and lack unknown fields.

The library takes 0.15 s and 20 MB to import, so a program that may not need it imports only `errors` at its start.
This folder may import `_runtime` and the folders below it. Start with `login`.
"""
