"""`tools/run_uv.py` gives uv the package indexes that pip is configured to use."""

import os
import runpy
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[1] / "tools" / "run_uv.py"


@pytest.fixture
def configured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """What uv is given for this pip.conf and these variables. A pip.conf of the whole machine still counts."""

    def configure(file: str, **variables: str) -> dict[str, str]:
        (tmp_path / "pip.conf").write_text(file)
        for name in [name for name in os.environ if name.startswith(("PIP_", "UV_")) or name == "SSL_CERT_FILE"]:
            monkeypatch.delenv(name)
        for name, value in {"PIP_CONFIG_FILE": str(tmp_path / "pip.conf"), **variables}.items():
            monkeypatch.setenv(name, value)
        return runpy.run_path(str(SCRIPT))["environment"]()

    return configure


def test_uv_takes_the_indexes_of_pip_conf(configured) -> None:
    found = configured(
        "[global]\nindex-url = https://global.example\ncert = /ca.pem\nfind-links = /a /b\n"
        "extra-index-url =\n    https://one.example\n    https://two.example\n"
        "[install]\nindex-url = https://install.example\n"
    )
    assert found["UV_DEFAULT_INDEX"] == "https://install.example"
    assert found["SSL_CERT_FILE"] == "/ca.pem"
    assert found["UV_FIND_LINKS"] == "/a,/b"
    assert found["UV_INDEX"] == "https://one.example https://two.example"
    assert found["UV_INDEX_STRATEGY"] == "unsafe-best-match"


def test_variables_win_over_files_and_uvs_own_over_pips(configured) -> None:
    found = configured(
        "[global]\nindex-url = https://file.example\ncert = /ca.pem\n",
        PIP_INDEX_URL="https://variable.example",
        SSL_CERT_FILE="/own.pem",
    )
    assert (found["UV_DEFAULT_INDEX"], found["SSL_CERT_FILE"]) == ("https://variable.example", "/own.pem")
