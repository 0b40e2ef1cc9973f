"""The policy of a site, which limits what jobs of a server may do with its data, and the audit log of their requests.

The server chooses models, data sets and trainers by name; the files and classes behind these names come from the site.
Like `fedjob_client.settings`, this package must not import NumPy.
"""
