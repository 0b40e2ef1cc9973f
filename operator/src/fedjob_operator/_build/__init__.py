"""Build the configuration of programs, and the Kubernetes objects of jobs and hubs, as plain JSON documents.

A pod begins with our defaults, adjusted by `limit_ranges`. The templates of the chart and the job are laid over it by
`conflicts` and `merging`, and `pod_security` and `template_faults` check the result. `common_metadata` adds the user's
labels to every object. This folder is pure, and may import `_core`, `_api` and the protocol. Start with `pods`.
"""
