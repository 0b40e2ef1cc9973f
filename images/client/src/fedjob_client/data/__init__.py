"""The public types of a client's examples, and the public reader of image files.

Trainers import these modules, so they are at the bottom of the client, and import only its errors and the protocol. The
data sets themselves, and their division among clients, are in `fedjob_client._datasets`. Start with `dataset`.
"""
