"""The earlier names of classes that a stored pickle, such as that of a report, may use."""

from fedjob_protocol._schemas.study_result import TableOne

Baseline = TableOne
