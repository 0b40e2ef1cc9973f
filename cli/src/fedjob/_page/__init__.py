"""The live web pages of jobs and of a federation, which `fedjob run`, `open` and `serve` offer on this machine.

`loopback` admits only requests with the random *token* in the page's URL. The page of jobs is static, and its script
polls the JSON of `data`, paced by `audience`; that of a federation is rendered by `federation`. The folder may import
`_results` and what that imports. Start with `serve`.
"""
