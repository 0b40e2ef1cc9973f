"""The rules by which a site refuses a job, and the description of what leaves a site.

An *objection* is a reason to refuse a job, and an *output* is one kind of figure that a site sends. Sites and the
coordinator's forecast apply the same rules, so this folder reads no file and imports no NumPy. It may import the
protocol's folders from `_statistics` downwards, and reaches a workload only through `workload`. Start with `rules`.
"""
