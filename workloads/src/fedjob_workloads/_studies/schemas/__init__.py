"""The parameters, messages and results of a study, which is a job with a model formula.

A study's *subset* is the condition that selects its rows, and its *inputs* are the values that decide its result, but
which the survey does not compare. An *arm* is one level of the treatment, and a *gap* is a missing value. A *competing*
event rules out the studied one.

Manifests, messages and round logs contain these schemas. So a field is never renamed, and the docstrings of classes and
fields appear in the generated references. The operator loads them, so they import no NumPy. Start with `parameters`.
"""
