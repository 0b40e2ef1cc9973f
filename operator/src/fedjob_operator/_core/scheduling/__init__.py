"""Decide which pods a job has, which clients take part in a round, and which aggregator leads.

Each slot, a role and an index, has one pod at a time. A pod's end is a failure, which counts towards ``backoffLimit``,
or a disruption by the cluster, which does not. A client with too many failures is lost. Of the decision's folders, this
one imports only `state`. Start with `pods`.
"""
