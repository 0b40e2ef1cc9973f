"""The parts of a report that follow from the survey: counts of rows, Table 1, coefficients, and the sentences on them.

*Table 1* describes each column at each site, as in a medical paper. The workload's `report` puts these parts together.
This folder imports `survey`, and the operator's `_report`, which has the rules for small counts.
"""
