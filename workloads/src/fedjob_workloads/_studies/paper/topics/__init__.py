"""The methods' shares of a study's report. Each file here has an object ``TOPIC``, and needs no listing.

Start with `fedjob_workloads._studies.paper.topic`, which has an example.
"""
