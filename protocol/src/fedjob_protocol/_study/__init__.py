"""The analyses of a study with a formula. `fedjob_protocol.strategies._study` runs them as one algorithm.

`parameters`, `result` and `distributions` import no NumPy, since the operator and the command line use them.
"""
