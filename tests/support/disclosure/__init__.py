"""Test a project's rules from the outside: run analyses, and search their totals for the values of a few patients.

Start with `project`, which runs the sites' real code in one process and records every sum; `strict_sites` does so
outside a project. `weights` finds out how each patient enters these sums, and `search` combines them. Neither reads the
rules or their ledger. To test a new method of studies,
add its settings to ``METHODS`` in ``tests/integration/disclosure/test_plans.py``.
"""
