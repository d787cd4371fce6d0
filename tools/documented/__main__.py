"""Rewrites what docs/ generate: references from the code's own texts, and what commands print.

`make docs` runs it. A test fails while a page differs from what this would write.

- ``<!-- generated: NAME -->`` begins what `REFERENCES` writes under that name.
- ``<!-- file: PATH -->`` precedes a code block with the content of that file.
- A ``console`` block has commands with their output (`sessions`). `make guides` also runs those that train.
"""

import argparse
import re
from collections.abc import Callable
from pathlib import Path

from benchmarks import ablations_asdiv
from tools.documented import (
    algorithms,
    commands,
    endpoints,
    environments,
    metrics,
    model_families,
    model_sizes,
    paper,
    ported_settings,
    prices,
    sessions,
    settings,
    sweep_files,
)

ROOT = Path(__file__).parents[2]
DOCS = ROOT / "docs"
REFERENCES: dict[str, Callable[[], str]] = {
    "algorithms": algorithms.format_reference,
    "commands": commands.format_reference,
    "ASDiv next to the paper": paper.format_asdiv_table,
    "ablations by variant": lambda: ablations_asdiv.format_variants_table(ablations_asdiv.read_study_metrics()),
    "effects of ablations": lambda: ablations_asdiv.format_contrasts_table(ablations_asdiv.read_study_metrics()),
    "endpoints": endpoints.format_reference,
    "datasets of reasoning-gym": environments.format_reference,
    "metrics": metrics.format_reference,
    "model families": model_families.format_reference,
    "model sizes": model_sizes.format_reference,
    "prices": prices.format_price_table,
    "scales": settings.format_scales_table,
    "settings": settings.format_reference,
    "presets": settings.format_presets_table,
    "trl settings": ported_settings.format_trl_settings,
    "verl settings": ported_settings.format_verl_settings,
    "study file": sweep_files.format_study_keys,
    "sweep file": sweep_files.format_sweep_keys,
}
_REFERENCE = re.compile(r"(<!-- generated: ([\w -]+) -->\n).*?(<!-- end -->)", re.DOTALL)
_FILE = re.compile(r"(<!-- file: (\S+) -->\n```\w*\n).*?(```)", re.DOTALL)


def find_pages_matching(*patterns: re.Pattern[str]) -> list[Path]:
    """The pages whose text matches any of the patterns."""
    all_pages = sorted([ROOT / "README.md", *DOCS.rglob("*.md"), *(ROOT / "benchmarks" / "studies").glob("*.md")])
    return [page for page in all_pages if any(pattern.search(page.read_text()) for pattern in patterns)]


def refresh_references(text: str) -> str:
    """The text of a page with today's references and files."""
    text = _FILE.sub(lambda match: f"{match[1]}{(ROOT / match[2]).read_text()}{match[3]}", text)
    return _REFERENCE.sub(lambda match: f"{match[1]}\n{REFERENCES[match[2]]().strip()}\n\n{match[3]}", text)


def list_reference_pages() -> list[Path]:
    return find_pages_matching(_REFERENCE, _FILE)


def list_console_pages() -> list[Path]:
    return find_pages_matching(sessions.CONSOLE_BLOCK)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--references", action="store_true", help="leave out the outputs, which take a minute")
    parser.add_argument("--guides", nargs="*", type=Path, metavar="PAGE", help="run all commands of these or all pages")
    options = parser.parse_args()
    if options.guides is not None:
        for page in options.guides or list_console_pages():
            page.write_text(sessions.refresh_console_outputs(page.read_text(), everything=True))
        return
    for page in list_reference_pages():
        page.write_text(refresh_references(page.read_text()))
    if not options.references:
        for page in list_console_pages():
            page.write_text(sessions.refresh_console_outputs(page.read_text()))


if __name__ == "__main__":
    main()
