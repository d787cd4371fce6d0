"""A simulated server of W&B on this machine, which stores the history of runs as W&B's client sends it."""

import gzip
import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

PROJECT = {"id": "p", "name": "demo", "entity": {"id": "e", "name": "me"}}


class WandbServer(ThreadingHTTPServer):
    """`history` has the lines of each run, and `exit_codes` how its processes ended."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.history: dict[str, list[dict[str, Any]]] = {}
        self.exit_codes: list[int] = []

    @property
    def address(self) -> str:
        return f"http://127.0.0.1:{self.server_port}"

    def answer(self, query: str, variables: dict[str, Any]) -> dict[str, Any]:
        """The answer to a GraphQL query."""
        name = variables.get("name")
        if "RunResumeStatus" in query:
            lines = self.history.get(str(name))
            return {"model": {**PROJECT, "bucket": None if lines is None else self._resumed(str(name), lines)}}
        if "upsertBucket" in query:
            run = {"id": "b", "name": name, "displayName": name, "config": "{}", "project": PROJECT}
            return {"upsertBucket": {"bucket": {**run, "historyLineCount": 0}, "inserted": True}}
        if "createRunFiles" in query:
            files = [{"name": file, "uploadUrl": f"{self.address}/{file}"} for file in variables["files"]]
            return {"createRunFiles": {"runID": "b", "uploadHeaders": [], "files": files}}
        return {}

    @staticmethod
    def _resumed(name: str, lines: list[dict[str, Any]]) -> dict[str, Any]:
        tail = {"historyTail": json.dumps([json.dumps(line) for line in lines[-1:]]), "eventsTail": "[]"}
        counts = {"historyLineCount": len(lines), "eventsLineCount": 0, "logLineCount": 0}
        return {"id": "b", "name": name, "summaryMetrics": "{}", "config": "{}", "tags": [], **counts, **tail}


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: WandbServer

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        self._send({})

    def do_PUT(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self._send({})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        asked = json.loads(gzip.decompress(body) if self.headers.get("Content-Encoding") == "gzip" else body)
        if not self.path.endswith("/file_stream"):
            self._send({"data": self.server.answer(asked["query"], asked.get("variables") or {})})
            return
        part = (asked.get("files") or {}).get("wandb-history.jsonl")
        if part is not None:
            lines = self.server.history.setdefault(self.path.split("/")[-2], [])
            lines[part["offset"] :] = map(json.loads, part["content"])
        if asked.get("complete"):
            self.server.exit_codes.append(asked["exitcode"])
        self._send({})

    def _send(self, content: dict[str, Any]) -> None:
        body = json.dumps(content).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextmanager
def wandb_server() -> Iterator[WandbServer]:
    with WandbServer() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
