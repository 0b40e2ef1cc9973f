"""Read the metrics of a job's pod as the chart's PodMonitor does."""

import ssl
import urllib.request

from tests.support.waiting import WAIT_SECONDS


def scraped(pod: dict) -> str:
    """Return the metrics of a pod, over TLS without verification."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    url = f"https://{pod['status']['podIP']}:9090/metrics"
    with urllib.request.urlopen(url, timeout=WAIT_SECONDS, context=context) as answer:
        return answer.read().decode()
