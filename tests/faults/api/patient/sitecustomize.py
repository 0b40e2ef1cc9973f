"""Start-up hook of an operator that does not take a slow rival for gone.

A rival pauses for 15 s, and counts as gone after 25 s. If a busy machine delays it by the difference, all its pods are
rightly replaced, which costs about 30 writes. tests/unit/operator/core/scheduling/test_pods.py covers that timer.
"""

from fedjob_operator._core import decide

decide.RIVAL_SECONDS = decide.RIVAL_GONE_SECONDS
