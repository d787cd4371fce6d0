"""Runs uv with pip's settings: ``python tools/run_uv.py pip install ...`` takes the indexes of pip.conf and PIP_*.

uv reads none of them. Variables of uv's own, such as UV_DEFAULT_INDEX, win.
"""

from __future__ import annotations

import ast
import os
import subprocess
import sys

VARIABLES = {
    "index-url": "UV_DEFAULT_INDEX",
    "extra-index-url": "UV_INDEX",
    "find-links": "UV_FIND_LINKS",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "proxy": "ALL_PROXY",
}


def pip_settings(python: str) -> dict[str, str]:
    """pip's own, by option: environment variables win over its files, and ``[install]`` over ``[global]`` there."""
    listed = subprocess.run([python, "-m", "pip", "config", "list"], capture_output=True, text=True, check=True)
    found = dict(line.split("=", 1) for line in listed.stdout.splitlines())
    return {
        option: " ".join(str(ast.literal_eval(found[f"{section}.{option}"])).split())
        for section in ("global", "install", ":env:")
        for option in VARIABLES
        if f"{section}.{option}" in found
    }


def environment(python: str = sys.executable) -> dict[str, str]:
    translated = {VARIABLES[option]: value for option, value in pip_settings(python).items()}
    if "UV_INDEX" in translated:
        translated["UV_INDEX_STRATEGY"] = "unsafe-best-match"  # pip's: the best version of all indexes
    if "UV_FIND_LINKS" in translated:
        translated["UV_FIND_LINKS"] = translated["UV_FIND_LINKS"].replace(" ", ",")
    return {**translated, **os.environ}


if __name__ == "__main__":
    sys.exit(subprocess.run([sys.executable, "-m", "uv", *sys.argv[1:]], env=environment()).returncode)
