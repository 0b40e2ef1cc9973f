"""Tell a site's people what fine-tuning does with their images or texts.

`description` has the words, and imports only the protocol. `check` tries a job on the site's files, and imports the
client. Start with `description`.
"""
