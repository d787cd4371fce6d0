"""The page beside a sweep that runs: what a trial does is seen within seconds, and what a model wrote is only text."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from minrl.core.addresses import default_tracking_uri
from minrl.dashboards.documents import session
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.directory import TrialRecord
from minrl.records.owner import HEARTBEAT_FILE
from minrl.records.plan import write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.records.tracking import background
from minrl.records.tracking.parent import ensure_sweep_run
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.sweeps.progress.history import add_note
from minrl.trainer.trial.run import run_trial
from tests.dashboards.browsing import opened, until
from tests.sweeps.conftest import SECOND_LONG

if TYPE_CHECKING:
    from playwright.sync_api import Browser, Page, Route

    from tests.dashboards.conftest import Serve

pytestmark = pytest.mark.long

LOOKS = 3  # of the page, a second apart: one may have begun before the step, and a chart is drawn after it
LOOKED = "Number(document.querySelector('#view').dataset.ready)"  # how often
TAG = "<b id=made>bold</b>"  # harmless, and there if any text becomes markup


class Sweep:
    """A sweep of two small trials that train in this process, and take a step when a test asks for one."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        overrides = (*SECOND_LONG, "trainer.steps=5000", "evaluation.every=5")
        variants = {"grpo": ("algorithm=grpo",), "raft": ("algorithm=raft",)}
        spec = SweepSpec(source="", name=folder.name, variants=variants, seeds=(0,), overrides=overrides)
        trials, uri = expand_to_trials(spec), default_tracking_uri(folder.parent)
        plan = build_plan(spec, trials, RESULTS_VERSION)
        write_plan(folder, plan)
        tracking = MlflowTarget(uri, ensure_sweep_run(uri, spec.name, plan))
        bases = folder.parent / ".bases"
        self._running = [
            run_trial(trial.config, trial.identity, folder / trial.directory, bases, tracking) for trial in trials
        ]

    def step(self) -> int:
        """Of both trials; returns its number."""
        steps = [next(trial).step for trial in self._running]
        return steps[0]

    def first(self) -> TrialRecord:
        return TrialRecord(read_ledger(self.folder)[0].path)

    def close(self) -> None:
        for trial in self._running:
            trial.close()


@pytest.fixture(scope="module")
def sweep(tmp_path_factory: pytest.TempPathFactory, initialised_database: Path) -> Iterator[Sweep]:
    """Two evaluations and some steps after its begin."""
    runs = tmp_path_factory.mktemp("runs")
    shutil.copy(initialised_database, runs / "mlflow.db")
    prepare_mlflow_store(default_tracking_uri(runs))
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(background, "UPDATE_INTERVAL_S", 0.2)
        patched.setattr(session, "IDLE_FACTOR", 1.0)  # on a busy machine a reading alone takes seconds
        sweep = Sweep(runs / "live")
        while sweep.step() < 7:
            pass
        yield sweep
        sweep.close()


@pytest.fixture(scope="module")
def page(sweep: Sweep, serve: Serve, browser: Browser) -> Iterator[Page]:
    with serve(DashboardSession(["live"], sweep.folder.parent)) as address, opened(browser) as page:
        page.goto(address)
        yield page


def test_the_board_fills(page: Page) -> None:
    page.wait_for_selector(".board .trial.running progress")
    assert page.locator(".board .trial.running").count() == 2
    assert "2 running" in page.locator(".board").inner_text()


def test_a_new_step_appears_within_three_polls(page: Page, sweep: Sweep) -> None:
    """Counted, not timed: a look takes a second, and longer only where the machine has other work."""
    page.get_by_role("link", name="Training", exact=True).click()
    page.wait_for_selector(".chart .scatterlayer")
    last = "Math.max(...[...document.querySelectorAll('.chart')][1].data.flatMap((trace) => trace.x))"
    for _ in range(2):
        before, step = page.evaluate(LOOKED), sweep.step()
        until(page, f"{last} >= {step}")
        assert page.evaluate(LOOKED) <= before + LOOKS


def test_a_group_opens_and_its_tokens_are_shaded(page: Page) -> None:
    page.get_by_role("link", name="Responses", exact=True).click()
    second = page.locator(".problems > div").nth(1)
    second.click()
    page.wait_for_selector(".problems > div:nth-child(2)[aria-selected=true]")
    token = page.locator("pre.tokens .token").first
    assert float(token.evaluate("(token) => token.style.getPropertyValue('--strength')")) > 0.1
    token.hover()
    assert "entropy" in page.locator("p.token").inner_text()


@pytest.mark.release
def test_the_view_state_survives_new_steps(page: Page, sweep: Sweep) -> None:
    """The response that keys go through, half a word that is searched for once it is whole, a list that was opened."""
    page.get_by_role("link", name="Responses", exact=True).click()
    page.wait_for_selector(".problems > div")
    page.locator("pre.tokens").first.focus()
    _look_at_new_steps(page, sweep)
    assert page.evaluate("document.activeElement.className") == "tokens"
    page.get_by_placeholder("problem or response").click()
    page.keyboard.type("3 ")
    _look_at_new_steps(page, sweep)
    page.keyboard.type("*")
    page.keyboard.press("Enter")
    until(page, "new URLSearchParams(location.hash.slice(1)).get('search') === '3 *'")
    page.get_by_role("link", name="Claims", exact=True).click()
    page.locator(".claims summary").click()
    _look_at_new_steps(page, sweep)
    assert page.evaluate("document.querySelector('.claims details').open")


def _look_at_new_steps(page: Page, sweep: Sweep) -> None:
    for _ in range(2):
        before = page.evaluate(LOOKED)
        sweep.step()
        until(page, f"{LOOKED} > {before}")


def test_samples_open_where_variants_disagree(page: Page) -> None:
    """Not at a problem that none of them solves, where all wrote the same."""

    def one_apart(route: Route) -> None:
        told = route.fetch().json()
        for number, problem in enumerate(told["problems"]):
            for place, group in enumerate(problem["groups"]):
                for turn, response in enumerate(group["responses"]):  # half of them, for one variant may be ahead alone
                    response["verdict"] = "correct" if (number, place, turn % 2) == (1, 0, 0) else "wrong"
        route.fulfill(json=told)

    page.route("**/documents/samples*", one_apart)
    page.goto(page.url.partition("#")[0] + "#view=samples")
    page.reload()
    page.wait_for_selector(".problems > div:nth-child(2)[aria-selected=true]")
    page.unroute_all(behavior="wait")


def test_problems_have_a_map(page: Page) -> None:
    page.get_by_role("link", name="Responses").click()
    page.get_by_role("link", name="Problems").click()
    page.wait_for_selector(".chart .heatmaplayer image")
    shares = page.evaluate("document.querySelector('.chart').data[0].z")
    assert len(shares) == 8
    assert all(0 <= share <= 1 for row in shares for share in row)
    learnt = sum(row[-1] - row[0] >= 0.5 for row in shares)
    page.wait_for_selector(f"text=/^8 problems · learned: {learnt} · forgotten: /")


def test_a_killed_trial_is_reported(page: Page, sweep: Sweep) -> None:
    """As it is seen from outside: the status is `running`, and nothing holds the trial's lock."""
    page.get_by_role("link", name="Runs", exact=True).click()
    lock, elsewhere = sweep.first().path / HEARTBEAT_FILE, sweep.folder / ".elsewhere"
    assert read_ledger(sweep.folder)[0].state is TrialState.running
    lock.rename(elsewhere)
    page.get_by_text("its process has ended").wait_for()
    elsewhere.replace(lock)
    sweep.step()


def test_text_never_becomes_markup(page: Page) -> None:
    """What a model wrote, and what a label says, as a document has it."""
    page.get_by_role("link", name="Responses", exact=True).click()
    page.wait_for_selector(".problems > div")

    def odd(route: Route) -> None:
        route.fulfill(body=route.fetch().text().replace('"unparsable"', f'"{TAG}"').replace('"RAFT"', f'"{TAG}"'))

    page.route("**/documents/*", odd)
    page.reload()
    page.wait_for_selector(".problems > div")
    assert page.locator(".group").inner_text().count(TAG) > 1
    assert page.query_selector("#made") is None
    page.unroute_all(behavior="wait")


def test_a_sweep_opens_from_the_history_where_its_notes_are_text(page: Page, sweep: Sweep) -> None:
    add_note(sweep.folder, TAG)
    page.get_by_role("link", name="Runs", exact=True).click()
    page.get_by_role("link", name="History").click()
    page.wait_for_selector(".history .note")
    assert TAG in page.locator(".history .note").inner_text()
    assert page.query_selector("#made") is None
    page.locator(".history").get_by_role("link", name="live").click()
    page.wait_for_url("**/sweeps/live/")
    page.wait_for_selector(".board .trial")
