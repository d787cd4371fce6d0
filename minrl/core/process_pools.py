"""Keeps processes that libraries start once, and then reuse, from running the code of another trial."""

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

_FORK_SERVER_MODULES = ("multiprocessing.forkserver", "multiprocess.forkserver")
_LOKY_MODULES = ("joblib.externals.loky.reusable_executor", "loky.reusable_executor")


@contextmanager
def use_new_process_pools() -> Iterator[None]:
    """Gives the block its own fork server, and its own workers of joblib. They start when they are first needed."""
    earlier = {name: _detach(server) for name, server in _find_fork_servers().items()}
    _end_joblib_workers()
    try:
        yield
    finally:
        for name, server in _find_fork_servers().items():
            _end_fork_server(_detach(server))
            vars(server).update(earlier.get(name, {}))
        _end_joblib_workers()


def renew_process_pools() -> None:
    """Makes the fork server and the workers of joblib start again, with the present environment variables."""
    for server in _find_fork_servers().values():
        _end_fork_server(_detach(server))
    _end_joblib_workers()


def _find_fork_servers() -> dict[str, Any]:
    return {name: sys.modules[name]._forkserver for name in _FORK_SERVER_MODULES if name in sys.modules}


def _detach(server: Any) -> dict[str, Any]:
    """Makes Python forget the server's process, and returns what it knew. Python has no public way to do this."""
    state = {name: value for name, value in vars(server).items() if name.startswith("_forkserver_")}
    if state["_forkserver_pid"] is None:
        return {}
    vars(server).update(dict.fromkeys(state))
    return state


def _end_fork_server(state: dict[str, Any]) -> None:
    """The server ends with the last of its children, which may take any time."""
    if state:
        os.close(state["_forkserver_alive_fd"])
        threading.Thread(target=os.waitpid, args=(state["_forkserver_pid"], 0), daemon=True).start()


def _end_joblib_workers() -> None:
    for name in _LOKY_MODULES:
        if (executor := getattr(sys.modules.get(name), "_executor", None)) is not None:
            executor.shutdown(wait=False)
