"""Keep the files of a user's code apart where clients share a machine or a process.

Start with `folders`, which gives each client its working folder. `watch` follows the files that the code opens. This
folder may import `randomness` and all below it.
"""
