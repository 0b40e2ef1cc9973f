"""Let any script tell its client that its model is sharded, so that the client's side needs no PyTorch to test."""

AS_SHARDED = """\
import dataclasses, os
from fedjob_client.script import _session

def ready(model, Ready=_session.Ready, **fields):
    return Ready(model=dataclasses.replace(model, is_sharded=os.environ.get("SHARDED", "yes") == "yes"), **fields)

_session.Ready = ready
"""
"""The first lines of a script. With ``SHARDED=no`` they change nothing."""
