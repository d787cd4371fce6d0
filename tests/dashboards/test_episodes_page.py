"""An episode with a tool, as a conversation in a real browser."""

import tarfile
from pathlib import Path

import pytest

from minrl.dashboards.documents.session import DashboardSession
from tests.dashboards.browsing import look_at, opened

pytestmark = pytest.mark.long

SAMPLE = Path(__file__).parents[1] / "compatibility" / "runs_a1388d46.tar.xz"


def test_an_episode_is_shown_as_messages_that_stay_text(tmp_path, browser, serve):
    with tarfile.open(SAMPLE) as archive:
        archive.extractall(tmp_path, filter="data")
    with serve(DashboardSession(["fin"], tmp_path / "runs")) as address, opened(browser) as page:
        assert look_at(page, address, "samples") is None
        messages = page.locator(".conversation dd").all_text_contents()

        assert any("<b>" in message for message in messages)  # the stored task writes it
        assert page.locator(".conversation b").count() == 0
