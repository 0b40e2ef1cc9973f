"""The service behind the routes: it feeds events to the state machine of rounds, and performs its commands.

Start with `rounds`. `queries` adds an algorithm's questions within a round, and `leadership` the roles of several
aggregators. All of it runs on the event loop. This folder may import everything below `_http`, apart from `_sessions`.
"""
