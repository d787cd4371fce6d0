"""Checks the built site in Chromium: its search finds the right pages, and its code blocks fit a laptop's screen.

    make site && python -m tools.site_check [build/site]

Prints each failure and the totals. Exits with 1 if anything fails.
"""

import shutil
import sys
from pathlib import Path
from urllib.parse import quote, urlparse

from playwright.sync_api import Page, sync_playwright

from minrl.analysis.figures.images import OFFLINE_OPTIONS

MAX_RANK = 3
SCREEN_WIDTH = 1280
# Each term is from a heading of another trainer's manual. The right pages are model-labelled.
SEARCH_TERMS = {
    # TRL, commit f2cd57710
    "dataset formats": "reference/datasets",
    "custom reward function": "reference/rewards",
    "asynchronous reward functions": "reference/rewards",
    "tool calling": "reference/turns",
    "logged metrics": "reference/metrics",
    "multi-GPU training": "reference/gpu",
    "training-inference mismatch": "reference/gpu",
    "supervised fine-tuning": "reference/models",
    "supported models": "reference/models",
    "out of memory": "troubleshooting",
    # verl, commit b178a3cd5
    "multi-turn": "reference/turns",
    "LoRA": "reference/gpu",
    "multi-node training": "reference/cluster",
    "Slurm": "guides/cluster",
    "prepare data": "reference/datasets",
    "loss aggregation": "reference/algorithms",
    "dynamic sampling": "reference/algorithms",
    "fault tolerance": "reference/sweeps",
    "batch size": "reference/settings",
    "reward model": "reference/rewards",
}


def search_site(page: Page, site: Path, term: str) -> list[str]:
    """The path of each search result, in order. A page can appear several times."""
    page.goto(f"{(site / 'search.html').as_uri()}?q={quote(term)}")
    page.locator("#search-results h2", has_text="Search Results").wait_for()
    links = page.locator("ul.search > li > a").evaluate_all("links => links.map(link => link.href)")
    return [urlparse(link).path for link in links]


def count_missed_terms(page: Page, site: Path, terms: dict[str, str]) -> int:
    num_missed = 0
    for term, right_page in terms.items():
        results = search_site(page, site, term)[:MAX_RANK]
        if not any(path.endswith(f"/docs/{right_page}.html") for path in results):
            num_missed += 1
            print(f"{term!r} misses {right_page}, and finds {[Path(path).stem for path in results]}")
    print(f"{len(terms) - num_missed} of {len(terms)} terms have the right page among the first {MAX_RANK} results")
    return num_missed


def count_wide_blocks(page: Page, site: Path) -> int:
    num_wide = 0
    for file in sorted(site.rglob("*.html")):
        if "<pre" not in file.read_text(encoding="utf-8"):
            continue
        page.goto(file.as_uri())
        texts = page.locator("article pre").evaluate_all(
            "blocks => blocks.filter(block => block.scrollWidth > block.clientWidth).map(block => block.textContent)"
        )
        num_wide += len(texts)
        for text in texts:
            print(f"{file.relative_to(site)} cuts off: {max(text.splitlines(), key=len)}")
    print(f"{num_wide} code blocks are too wide at {SCREEN_WIDTH} px")
    return num_wide


def main() -> None:
    site = Path(sys.argv[1] if len(sys.argv) > 1 else "build/site").resolve()
    if not (site / "search.html").exists():
        sys.exit(f"error: no site in {site}: run make site first")
    chromium = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=OFFLINE_OPTIONS)
        page = browser.new_page(viewport={"width": SCREEN_WIDTH, "height": 800})
        num_failures = count_missed_terms(page, site, SEARCH_TERMS) + count_wide_blocks(page, site)
    sys.exit(1 if num_failures else 0)


if __name__ == "__main__":
    main()
