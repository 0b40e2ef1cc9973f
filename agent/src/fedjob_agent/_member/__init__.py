"""A member: the client that a site runs for another organisation's job, under its policy and with its audit log.

A member only connects out; the server relays the operator's requests to it (`registration`). So a site opens no port,
and all clients have one API. `auditor` records every message before it is sent. In a federation, the agent starts a
member for each job (`processes`), and `mandated_service` holds that to the approved analysis. Start with `service`.
"""
