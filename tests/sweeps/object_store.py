"""An object store of a test's own, which speaks S3, in a process of its own.

Its packages stay out of the tests' process: vLLM has failed to start where Flask has been imported.
"""

import logging
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import IO, Any

import boto3
from s3fs import S3FileSystem

NAME = "runs"
BUCKET = f"s3://{NAME}"


def surroundings(host: str, port: int) -> dict[str, str]:
    """What a process needs to reach it."""
    keys = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_DEFAULT_REGION": "us-east-1"}
    return {"AWS_ENDPOINT_URL": f"http://{host}:{port}", **keys}


@dataclass
class Store:
    """Where the server answers, and what its process hears and says."""

    host: str
    port: int
    hears: IO[str]
    says: IO[str]

    @property
    def surroundings(self) -> dict[str, str]:
        return surroundings(self.host, self.port)

    def names(self) -> list[str]:
        """Of all that lies in `BUCKET`."""
        return [each["Key"] for each in self.client().list_objects_v2(Bucket=NAME).get("Contents", [])]

    def client(self) -> Any:
        keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test", "region_name": "us-east-1"}
        return boto3.client("s3", endpoint_url=self.surroundings["AWS_ENDPOINT_URL"], **keys)

    def pause(self, seconds: float) -> None:
        """Nobody answers meanwhile; what it holds stays."""
        self.toggle()
        time.sleep(seconds)
        self.toggle()

    def toggle(self) -> None:
        """Stops the server, or starts it again where it was."""
        self.hears.write("\n")
        self.hears.flush()
        assert self.says.readline(), "the object store's process has ended"


@contextmanager
def object_store(host: str = "127.0.0.1", port: int = 0) -> Iterator[Store]:
    """With `BUCKET`, empty; at a free port unless one is given."""
    command = [sys.executable, "-P", __file__, host, str(port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdin
        assert process.stdout
        with process.stdin:  # closed, it ends the server
            said = process.stdout.readline()
            assert said, "the object store did not start"
            store = Store(host, int(said), process.stdin, process.stdout)
            store.client().create_bucket(Bucket=NAME)
            S3FileSystem.clear_instance_cache()  # else this process keeps asking a store that an earlier test used
            yield store


def serve(host: str, port: int) -> None:
    """Says its port; each line of the input stops it or starts it again, the input's end ends it."""
    from moto.server import ThreadedMotoServer  # here, as the module says

    logging.getLogger("werkzeug").setLevel(logging.ERROR)  # which would tell of every request

    def started(port: int) -> ThreadedMotoServer:
        server = ThreadedMotoServer(ip_address=host, port=port, verbose=False)
        server.start()
        return server

    server: ThreadedMotoServer | None = started(port)
    port = server.get_host_and_port()[1]
    print(port, flush=True)
    for _ in sys.stdin:
        if server:
            server.stop()
        server = None if server else started(port)
        print("stopped" if server is None else "started", flush=True)


if __name__ == "__main__":
    serve(sys.argv[1], int(sys.argv[2]))
