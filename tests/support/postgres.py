"""A real PostgreSQL server on loopback, which asks for a password. FEDJOB_TEST_POSTGRES names its programs' folder."""

import os
import shutil
import signal
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

PASSWORD = "kingfisher-7391"


class Postgres:
    """The database of a superuser, so that only the product keeps a query from writing."""

    def __init__(self, folder):
        self.port = free_port()
        passwords = folder / "pgpass"
        passwords.touch(0o600)
        passwords.write_text(f"127.0.0.1:{self.port}:*:steward:{PASSWORD}\n")
        self.url = f"postgresql://steward@127.0.0.1:{self.port}/postgres?passfile={passwords}"

    def connect(self):
        import psycopg  # noqa: PLC0415 - optional

        return psycopg.connect(self.url, autocommit=True, connect_timeout=10)

    def answers(self):
        import psycopg  # noqa: PLC0415

        with suppress(psycopg.OperationalError):
            return self.run("SELECT 1")

    def run(self, statement):
        with self.connect() as database:
            cursor = database.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def load(self, name, frame):
        """Replace a table by a data frame."""
        types = {"i": "bigint", "f": "numeric", "b": "boolean", "M": "date"}
        columns = ", ".join(f'"{column}" {types.get(kind.kind, "text")}' for column, kind in frame.dtypes.items())
        self.run(f"DROP TABLE IF EXISTS {name}; CREATE TABLE {name} ({columns})")
        with self.connect() as database, database.cursor().copy(f"COPY {name} FROM STDIN (FORMAT csv)") as copy:
            copy.write(frame.to_csv(index=False, header=False))


@contextmanager
def running_postgres():
    if not os.environ.get("FEDJOB_TEST_POSTGRES"):
        pytest.fail("needs PostgreSQL; `make test-services` installs it")
    programs = Path(os.environ["FEDJOB_TEST_POSTGRES"]).absolute()
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL does not run as root
    with tempfile.TemporaryDirectory() as name:  # that user cannot enter pytest's folders
        folder = Path(name)
        server = Postgres(folder)
        (folder / "password").write_text(PASSWORD)
        if user:
            shutil.chown(folder, user)
            shutil.chown(folder / "password", user)
        options = "--username=steward --pwfile=password --auth=scram-sha-256 --encoding=UTF8 --no-locale --no-sync"
        subprocess.run([programs / "initdb", "data", *options.split()], cwd=folder, user=user, check=True)
        command = [programs / "postgres", "-D", "data", "-F", "-h", "127.0.0.1", "-p", str(server.port), "-k", ""]
        with subprocess.Popen(command, cwd=folder, user=user) as process:
            try:
                wait_until(server.answers, "an answer of PostgreSQL")
                yield server
            finally:
                process.send_signal(signal.SIGINT)
