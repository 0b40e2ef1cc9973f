"""The client of Kubernetes' API server, for the operator, the command line and a site.

A `login` has the server and its credentials, which the library ``kubernetes`` reads from a `kubeconfig` or from a pod's
ServiceAccount. Requests go through the blocking `client`, or through a `session` in an event loop, and both follow the
same `retries`. Objects are plain JSON: the library's generated models are slow to import, and drop unknown fields.

The library comes with the extra ``kubernetes``. It takes 0.15 s and 20 MB, so a program that may not need it imports
only `errors` at its start. This folder may import `_http` and the folders below it. Start with `login`.
"""
