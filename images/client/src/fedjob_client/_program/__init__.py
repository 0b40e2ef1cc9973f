"""The running client: its HTTP routes, and its one job.

`loading` loads the job, `steps` takes the operator's tasks, and `pulse` sends the sign of life. `predictions` answers
``/predict``. *Samples* are held-out examples, which it returns with their true labels or continuations. The site's
agent extends this program for a member. This folder may import the client's folders from `_host` downwards. Start with
`service`.
"""
