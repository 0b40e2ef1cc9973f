"""Tell a site's people what fine-tuning does with their images or texts.

`description` has the words, and imports no program. `check` tries a job on the site's files, for the agent. Start with
`description`.
"""
