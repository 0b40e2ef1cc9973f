"""Keep the files of a user's code apart where clients share a machine or a process.

Start with `folders`, which gives each client its working folder: a *mirror* of the project's folder, whose links lead
to the user's files. `watch` follows the files that the code opens. This folder may import `randomness` and all below
it.
"""
