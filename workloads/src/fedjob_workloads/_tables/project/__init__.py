"""A member's part in an analysis of a project: no sum leaves before all sites have accepted it.

Start with `gate`, which sees every task and every masked answer. `screening` answers the exchanges that lead to the
verdict, and keeps their results across a crash. `replay` runs the project's rules, and `own_rules` those that each site
applies alone. The rules themselves are in `fedjob_workloads._tables.pooled`, and the record that all analyses of a
project share is in `fedjob_client._policy.project_history`.

Before an approval, `conditions` and `exception_facts` tell the steward what an analysis would show, and `local_trial`
whether the listed ones would pass.
"""
