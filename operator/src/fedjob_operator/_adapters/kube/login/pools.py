"""Open blocking connections to an API server or a token issuer, direct or through a proxy.

Commands send their requests with urllib3, since it works in any thread and beside a running event loop.
"""

import ssl
from typing import Any

import urllib3
from urllib3.contrib.socks import SOCKSProxyManager

from fedjob_operator._adapters.kube.login.proxies import Proxy


def open_pool(tls: ssl.SSLContext | None, proxy: Proxy | None, **options: Any) -> urllib3.PoolManager:
    """Return a pool of connections. As in kubectl, a proxy with TLS is verified by the server's authorities."""
    if tls:
        options |= {"ssl_context": tls, "cert_reqs": tls.verify_mode}
    if proxy is None:
        return urllib3.PoolManager(**options)
    if proxy.is_socks:
        return SOCKSProxyManager(proxy.url, proxy.user, proxy.password, **options)
    return urllib3.ProxyManager(proxy.url, proxy_headers=proxy.headers, proxy_ssl_context=tls, **options)
