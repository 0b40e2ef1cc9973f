"""Read a site's policy from its file, and hold jobs to it. Start with `policy_file`.

Its schema is in `fedjob_client._policy`. `member_refusal` and `member_wait` are files by which a member tells the agent
why it does not work.
"""
