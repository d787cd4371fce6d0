"""Downloads from a Hub that is busy at times, and has two revisions of a model. It is a server on this machine."""

import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from huggingface_hub import constants, hf_api

from minrl.config import ModelConfig, hub
from minrl.core.errors import MissingError
from minrl.trainer.models.pretrained import download_hub_models, find_pretrained_model
from minrl.trainer.trial.forecast.shapes import find_shipped_config_file, read_decoder_shape

MODEL = "lab/model"
COMMITS = {"main": "a" * 40, "first": "b" * 40}
PRESETS = {"a" * 40: "Qwen/Qwen2.5-Math-7B", "b" * 40: "Qwen/Qwen2.5-Math-1.5B"}


def list_files(commit):
    small = dict.fromkeys(("tokenizer.json", "tokenizer_config.json", "generation_config.json"), b"{}")
    config = find_shipped_config_file(PRESETS[commit]).read_bytes()
    return {**small, "config.json": config, "model.safetensors": commit.encode(), "original/model.safetensors": b"x"}


class BusyHub(BaseHTTPRequestHandler):
    """`server.errors` has the statuses with which it answers first, by a part of the path."""

    def do_GET(self):
        path = self.path.partition("?")[0]
        for part, statuses in self.server.errors.items():
            if part in path and statuses:
                return self.answer(statuses.pop(), b"", {"Retry-After": "3"})
        kind, revision, *name = [*path.partition(f"{MODEL}/")[2].split("/"), "main"][:3]
        commit = COMMITS.get(revision, revision)
        if commit not in PRESETS:
            return self.answer(404, b"", {"X-Error-Code": "RevisionNotFound"})
        files = list_files(commit)
        if kind == "resolve":
            content = files[name[0]]
            return self.answer(200, content, {"X-Repo-Commit": commit, "ETag": hashlib.sha1(content).hexdigest()})
        listing = {"id": MODEL, "sha": commit, "siblings": [{"rfilename": file} for file in files]}
        tree = [
            {"type": "file", "path": file, "size": len(content), "oid": hashlib.sha1(content).hexdigest()}
            for file, content in files.items()
        ]
        return self.answer(200, json.dumps(tree if kind == "tree" else listing).encode(), {})

    def do_HEAD(self):
        self.do_GET()

    def answer(self, status, content, headers):
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(content)}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content)

    def log_message(self, *_): ...


class Clock:
    def __init__(self):
        self.waits = []
        self.sleep = self.waits.append

    def monotonic(self):
        return sum(self.waits)


@pytest.fixture
def server(monkeypatch, tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), BusyHub) as started:
        threading.Thread(target=started.serve_forever, args=(0.01,), daemon=True).start()
        started.errors, started.clock = {}, Clock()
        address = f"http://127.0.0.1:{started.server_port}"
        template = f"{address}/{{repo_id}}/resolve/{{revision}}/{{filename}}"
        monkeypatch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", template)
        monkeypatch.setattr(constants, "ENDPOINT", address)
        monkeypatch.setattr(hf_api.api, "endpoint", address)
        monkeypatch.setattr(constants, "HF_HUB_OFFLINE", False)
        monkeypatch.setattr(constants, "HF_HUB_DISABLE_TELEMETRY", True)
        monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
        monkeypatch.setattr(hub, "time", started.clock)
        monkeypatch.setattr(hub, "_gave_up_at", {})
        yield started
        started.shutdown()
    hub.download_model_config.cache_clear()


@pytest.mark.parametrize("request_part", ["/resolve/main/config.json", "/api/"])
def test_a_download_waits_for_a_busy_hub(server, request_part):
    server.errors[request_part] = [503, 429]
    download_hub_models([ModelConfig(MODEL)])
    assert server.clock.waits == [3, 6]
    folder = hub.find_cached_model_folder(MODEL)
    assert (folder / "model.safetensors").read_text() == COMMITS["main"]
    assert not (folder / "original").exists()
    server.errors["/"] = [503] * 9
    download_hub_models([ModelConfig(MODEL)])  # it asks no more
    assert len(server.errors["/"]) == 9


@pytest.mark.parametrize(("status", "waits"), [(503, [3, 6]), (403, [])])
def test_a_lasting_error_is_reported_and_not_waited_for_twice(server, status, waits):
    server.errors["/"] = [status] * 99
    for _ in range(2):
        with pytest.raises(MissingError, match=f"error {status}"):
            hub.download_model(MODEL)
    assert server.clock.waits == waits


def test_the_shape_of_a_model_that_is_not_here_comes_from_the_hub(server):
    for path, commit in ((MODEL, COMMITS["main"]), (f"{MODEL}@first", COMMITS["first"])):
        assert read_decoder_shape(ModelConfig(path)) == read_decoder_shape(ModelConfig(PRESETS[commit]))
    assert hub.find_cached_file(MODEL, "config.json") is None
    with pytest.raises(MissingError, match=f"the size of {MODEL}@none is unknown"):
        read_decoder_shape(ModelConfig(f"{MODEL}@none"))


@pytest.mark.parametrize("revision", ["first", COMMITS["first"]])
def test_a_pinned_revision_is_loaded_instead_of_the_newest(server, revision):
    hub.download_model(MODEL)
    folder = find_pretrained_model(ModelConfig(f"{MODEL}@{revision}"))
    assert (folder / "model.safetensors").read_text() == COMMITS["first"]
    assert hub.find_cached_model_commit(f"{MODEL}@{revision}") == COMMITS["first"]
    with pytest.raises(MissingError, match="has no revision 'none'"):
        find_pretrained_model(ModelConfig(f"{MODEL}@none"))
