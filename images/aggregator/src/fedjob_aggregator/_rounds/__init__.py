"""The pure state machine of rounds: which answers count, and when a round closes and commits.

An *event* is a request or a finished piece of work, and a *command* is work that the service has to do. A client is
*settled* once it has reported or failed. A *held* attempt takes updates while the round before is evaluated, but does
not close until the operator releases it.

Start with `machine`, whose types are in `state` and `events`. `admission` checks requests, `closing` ends attempts, and
`secure_rules` and `query_rules` add the phases of secure sums and of queries. `views` builds answers and records. This
folder imports only the protocol's messages, and uses no I/O, clock or random numbers, so a test can crash it at any
step.
"""
