"""The running client: its HTTP routes, its one job, and its registration with another organisation's server.

A member only connects out; the server relays the operator's requests to it. So a site opens no port, and all clients
have one API. A member's job passes the site's policy and `strict`. In a federation, each task also passes
`mandate_guard`, and `refusal_reporter` tells the agent of a refusal. `auditor` records every message before it is sent,
and `project` holds back the sums of a project's analysis until all its sites have accepted it. `pulse` sends the sign
of life. *Samples* are held-out examples, which ``/predict`` returns with their true labels or continuations. This
folder may import the client's folders from `_host` downwards. Start with `service`.
"""
