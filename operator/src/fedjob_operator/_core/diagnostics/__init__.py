"""Turn what clients and aggregator report into warnings and explanations for the job's status.

Most modules read a record, the aggregator's account of one committed round, and yield a reason and a message for each
finding. A workload's own warnings are in its ``status.py``. Of the decision's folders, this one imports only `state`.
Start with `status_warnings`.
"""
