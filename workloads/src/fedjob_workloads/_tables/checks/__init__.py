"""Look at tables once, without a job's processes: for the commands that check a job, and for simulations.

Start with `local_survey`. `rehearsal` surveys a job's files for ``fedjob survey``, ``init`` and ``try``, and
`site_check` for ``fedjob-client check``. The command line imports no client, so it runs `survey_program` and `texts` as
programs.
"""
