"""Compare the columns and classes of a job with those that the sites of its federation offer.

A *finding* is a pair of a site's name and a sentence about it. Drafts and their checks call this folder.
"""
