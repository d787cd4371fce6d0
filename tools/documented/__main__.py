"""Rewrites what docs/ generate: references from the code's own texts, and tables that commands print.

`make docs` runs it. A test fails while a page differs from what this would write.

- ``<!-- generated: NAME -->`` begins what `REFERENCES` writes under that name.
- ``<!-- file: PATH -->`` precedes a code block with the content of that file.
- A table stands under the `minrl compare` command that prints it.
- A ``console`` block has commands with their output (`sessions`). `make guides` also runs those that train.
"""

import argparse
import contextlib
import io
import re
import shlex
import sys
from collections.abc import Callable
from itertools import dropwhile, takewhile
from pathlib import Path

import minrl
from benchmarks import ablations_asdiv
from tools.documented import (
    algorithms,
    commands,
    endpoints,
    environments,
    metrics,
    model_families,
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
_TABLE = re.compile(r"(```bash\n(minrl compare .* --markdown)\n```\n\n)(?:\|.*\n)*\n?")


def find_pages_matching(*patterns: re.Pattern[str]) -> list[Path]:
    """The pages whose text matches any of the patterns."""
    all_pages = sorted([ROOT / "README.md", *DOCS.rglob("*.md"), *(ROOT / "benchmarks" / "studies").glob("*.md")])
    return [page for page in all_pages if any(pattern.search(page.read_text()) for pattern in patterns)]


def refresh_references(text: str) -> str:
    """The text of a page with today's references and files."""
    text = _FILE.sub(lambda match: f"{match[1]}{(ROOT / match[2]).read_text()}{match[3]}", text)
    return _REFERENCE.sub(lambda match: f"{match[1]}\n{REFERENCES[match[2]]().strip()}\n\n{match[3]}", text)


def refresh_result_tables(text: str) -> str:
    """The text of a page with what its commands print, from the project's root."""
    return _TABLE.sub(lambda match: f"{match[1]}{_capture_first_table(match[2])}\n", text)


def list_reference_pages() -> list[Path]:
    return find_pages_matching(_REFERENCE, _FILE)


def list_console_pages() -> list[Path]:
    return find_pages_matching(sessions.CONSOLE_BLOCK)


def list_result_pages() -> list[Path]:
    return find_pages_matching(_TABLE)


def _capture_first_table(command: str) -> str:
    """Runs the command, and returns the first Markdown table that it prints."""
    lines = dropwhile(lambda line: not line.startswith("|"), _capture_output(command).splitlines())
    return "".join(f"{line}\n" for line in takewhile(lambda line: line.startswith("|"), lines))


def _capture_output(command: str) -> str:
    output = io.StringIO()
    original_argv, sys.argv = sys.argv, shlex.split(command)
    try:
        with contextlib.redirect_stdout(output):
            minrl.main()
    except SystemExit as error:
        if error.code:  # or a page would lose its table
            raise RuntimeError(f"{command} failed") from None
    finally:
        sys.argv = original_argv
    return output.getvalue()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--references", action="store_true", help="leave out tables and outputs, which take a minute")
    parser.add_argument("--guides", nargs="*", type=Path, metavar="PAGE", help="run all commands of these or all pages")
    options = parser.parse_args()
    if options.guides is not None:
        for page in options.guides or list_console_pages():
            page.write_text(sessions.refresh_console_outputs(page.read_text(), everything=True))
        return
    for page in list_reference_pages():
        page.write_text(refresh_references(page.read_text()))
    if not options.references:
        for page in list_result_pages():
            page.write_text(refresh_result_tables(page.read_text()))
        for page in list_console_pages():
            page.write_text(sessions.refresh_console_outputs(page.read_text()))


if __name__ == "__main__":
    main()
