"""Keep a job's checkpoints on several aggregators, so that it survives the loss of one.

The leader runs the rounds. Standbys copy from it, and their request is also their acknowledgement, so a slow one does
not delay the others. The operator appoints one leader for each term. A checkpoint's *stamp* is the last term whose
leader has vouched for it.

Start with `replica`; `follower` is a standby's loop. This folder may import `_members`, `_writer` and the folders below
them.
"""
