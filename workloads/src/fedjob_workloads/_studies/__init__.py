"""The analyses of a study with a formula. `fedjob_workloads._studies.algorithm` runs them as one algorithm.

`parameters`, `result` and `distributions` import no NumPy, since the operator and the command line use them.
"""
