"""The exchanges between rounds: a project's screening, the survey, the comparison of sites, and the evaluation.

Such a statistic is an algorithm like that of a round: a question, each site's answer, their totals, and a result. But
its answers are small and go to the operator, which decides on them. Sums that change the model, such as Newton's, go to
the aggregator instead, since they need a round's commit. Under secure aggregation, each party sends a vector of
integers of which only the total can be read. The *schema*, the list of declared columns without figures, fixes the
layout of the survey's sums.

Start with `interface`. `known` lists all statistics, and a workload adds its own, such as the survey, through
`workload`. This folder may import the messages and the layers below them. It does no I/O.
"""
