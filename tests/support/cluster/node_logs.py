"""A fake node from which the API server can read the logs of pods."""

import ssl

from aiohttp import web

from tests.support.certificates import make_certificate
from tests.support.cluster.access import path
from tests.support.cluster.kubelet import NODE, Kubelet


class LoggingKubelet(Kubelet):
    """Also serves a kubelet's route for logs. A followed log ends with its present last line."""

    async def start(self) -> None:
        """Start the node, and tell the API server its port."""
        await super().start()
        application, tls = web.Application(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        application.router.add_get("/containerLogs/{namespace}/{pod}/{container}", self._log)
        tls.load_cert_chain(make_certificate(self.folder))
        self._runner = web.AppRunner(application, access_log=None, shutdown_timeout=0.1)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", 0, ssl_context=tls).start()
        status = {
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self._runner.addresses[0][1]}},
        }
        await self.call("PATCH", path("nodes", None, NODE, "status"), {"status": status})

    async def stop(self) -> None:
        """Stop the node and its server."""
        await self._runner.cleanup()
        await super().stop()

    async def _log(self, request: web.Request) -> web.Response:
        namespace, name = request.match_info["namespace"], request.match_info["pod"]
        pod = await self.call("GET", path("pods", namespace, name), fine=404)
        file = self.folder / "pods" / f"{namespace}-{name}-{pod['metadata'].get('uid', '')[:8]}" / "log"
        if not file.exists():
            return web.Response(status=400, text=f'container in pod "{name}" is waiting to start')
        lines = file.read_bytes().splitlines(keepends=True)
        return web.Response(
            body=b"".join(lines[max(len(lines) - int(request.query.get("tailLines", len(lines))), 0) :])
        )
