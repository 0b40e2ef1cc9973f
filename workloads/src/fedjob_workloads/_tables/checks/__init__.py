"""Look at tables once, without a job's processes: for `fedjob survey`, `init`, `partition`, `try` and `simulate`.

Start with `local_survey`. The command line runs `rehearsal`, `survey_program` and `texts` as programs.
"""
