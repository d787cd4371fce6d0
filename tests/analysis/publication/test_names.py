"""Names of variants and benchmarks stay text in LaTeX and in Markdown."""

import re
import shutil
import subprocess

import numpy as np
import pytest

from minrl.analysis.publication.markup import escape_github_markdown
from minrl.api.study import Study
from tests.analysis.publication.reading import NAMES, Page, compiled
from tests.analysis.single import imported

needs_latex = pytest.mark.skipif(shutil.which("pdflatex") is None, reason="needs pdflatex")
OWN_TAGS = {"table", "thead", "tbody", "tr", "th", "td", "br", "sup", "sub", "span", "p", "h3", "ul", "li"}


def study_of(variants: list[str], benchmarks: list[str], seeds: int = 3) -> Study:
    """The last seed of each variant but the first has collapsed, so that notes and footnotes have the names, too."""
    rng, sets = np.random.default_rng(0), {name: f"val/{at}/average_at_1" for at, name in enumerate(benchmarks)}
    runs = {
        (name, seed): {key: (0.1 if at and seed == 2 else 0.6) + rng.normal(0, 0.01) for key in sets.values()}
        for at, name in enumerate(variants)
        for seed in range(seeds)
    }
    return Study([imported(runs, benchmarks=sets)])


@pytest.mark.parametrize("name", NAMES)
def test_a_name_is_text_at_the_start_of_a_line_and_of_a_list_item(name: str) -> None:
    for before, tags in (("", {"p"}), ("- ", {"ul", "li"})):
        page = Page(before + escape_github_markdown(name))
        assert (page.text.strip(), {*page.tags} - {"span"}) == (name, tags)
        assert not [text for text in page.texts if re.search(r"@\w|#\d|\$.+\$|://|www\.|:\w+:", text)]


def test_pass_at_k_is_no_mention() -> None:
    assert escape_github_markdown("pass@1") == "pass@1"


@pytest.mark.long
def test_names_stay_text_in_all_markdown_files() -> None:
    publication = study_of(NAMES, NAMES[7:9]).publication("# a #")
    table, methods, summary = map(Page, (publication.table("md"), publication.methods("md"), publication.summary()))
    for page in (table, methods, summary):
        assert {*page.tags} <= OWN_TAGS | {"details", "summary"}
        assert [name for name in NAMES if name not in page.text] == []
        assert not [text for text in page.texts if re.search(r"@\w|#\d", text)]
    assert {*table.cells} == {*summary.cells} == {*NAMES}
    assert table.rows[0][2:-1] == NAMES[7:9]
    assert methods.text.split() == publication.methods("txt").split()
    assert "compared with # a #\n" in summary.text


@needs_latex
@pytest.mark.long
def test_latex_compiles_fits_and_prints_the_names(tmp_path, caplog) -> None:
    study_of(NAMES, NAMES[5:7]).publication(NAMES[1]).save(
        table=tmp_path / "names.tex", methods=tmp_path / "methods.tex"
    )
    assert "names.tex" in caplog.text  # pdflatex lacks some of its letters
    study_of(NAMES[5:7], NAMES, seeds=1).publication().save(table=tmp_path / "many.tex")
    study_of(NAMES[5:7], NAMES[:2]).publication(metrics="mean").save(table=tmp_path / "one.tex")
    assert "Overfull" not in compiled(tmp_path, ["names", "many", "one"], "onecolumn").partition("(./names.tex")[2]
    compiled(tmp_path, ["names", "many", "one", "methods"])
    if shutil.which("pdftotext") is not None:
        text = subprocess.run(
            ["pdftotext", "-raw", "paper.pdf", "-"], cwd=tmp_path, capture_output=True
        ).stdout.decode()
        printed = ("50% R&D", r"\input{x} \\ \&", "<b>a</b> | <!-- b", "[3pt]", "*a* **b**", "@bob", "U+57FA U+7EBF")
        assert [name for name in printed if name not in text] == []
