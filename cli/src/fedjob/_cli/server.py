"""``fedjob server``: let clients register at one address, and run a training session for each request."""

from fedjob._cli.output import answer, say
from fedjob._cli.signals import interruptible
from fedjob._engine.server import open_server
from fedjob._engine.sessions import DEFAULT_FOLDER, ServerOptions
from fedjob_protocol._runtime.forkserver import ForkServer


def run_server(options: ServerOptions, forks: ForkServer) -> None:
    """Serve until interrupted, with programs that `forks` starts. The next start resumes an unfinished session."""
    with open_server(options, forks) as server:
        urls = server.urls
        folder = options.folder or DEFAULT_FOLDER

        source = server.token_source
        token_hint = (
            [f"the page, and requests in the header Fedjob-Token, need the token in {source}"] if source else []
        )

        async def serve() -> None:
            answer(
                {"urls": urls, "folder": str(folder)},
                f"serving at {urls[0]}, {folder}",
                *token_hint,
                *server.join_hints(),
            )
            await server.run()

        try:
            interruptible(serve)
        except KeyboardInterrupt:
            say("the server has stopped; start it again with the same --dir to resume")
