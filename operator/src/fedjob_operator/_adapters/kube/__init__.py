"""The API server: the only package that talks to it, besides the watches of `fedjob_operator._driver`.

Objects are documents, which are plain JSON. `store` reads jobs and writes their status, `pods` creates and deletes
their pods, and `pod_view` turns a pod into what the decision sees. This folder may import `_build`, `_core`, `_api`,
the ports and the other adapters. Start with `pods`.
"""
