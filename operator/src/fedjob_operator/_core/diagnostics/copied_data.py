"""Fail a job in which two clients have copies of the same data. `same_rows` refuses those that share one source."""

from fedjob_operator._core.state.clients import client_group, site_name
from fedjob_operator._core.state.conditions import failed
from fedjob_operator._core.state.context import Context, Step
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.group_data import copied, effective_data


def compare_rows(context: Context) -> Step | None:
    """Fail a job whose clients have reported the same digest of their rows."""
    owners: dict[str, int] = {}
    for index, pod in context.pods.clients.items():
        info = context.seen.infos.get(pod.incarnation) if index == pod.index else None  # a host counts once
        first = owners.setdefault(info.rows_digest, index) if info and info.rows_digest else index
        if first != index and not _may_divide_itself(context, first, index):
            names = (site_name(context.job, client) for client in sorted((first, index)))
            return failed(context, context.status, Reason.DATA_ERROR, copied(*names))
    return None


def _may_divide_itself(context: Context, *clients: int) -> bool:
    """Return whether a user's trainer may take its own part of the files at one path."""
    groups = [client_group(context.job, client) for client in clients]
    paths = {effective_data(context.spec.data, group.data).path for group in groups}
    return len(paths) == 1 and any(group.trainer for group in groups)
