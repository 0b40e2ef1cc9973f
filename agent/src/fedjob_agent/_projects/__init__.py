"""A site's projects: each is approved once by a person, and then covers the analyses that its researchers sign.

A project's notice has the digest of its *document*. The approval freezes the cohort. The agent uses `desk`, and people
use `review`; both keep their state in `records`. `requests` decides whether a job belongs to an approved project. No
row is read here: `workload` asks the tables for that. Start with `verdicts`.
"""
