"""Builds the site from the repository's Markdown files: `make site`.

The README is the first page. The sidebar follows the headings and links of docs/README.md, so the pages need no
markup that only Sphinx understands.
"""

import posixpath
import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
INDEX = "docs/README"

project = "minrl"
root_doc = "README"
include_patterns = ["*.md", "docs/**.md", "benchmarks/studies/*.md", "examples/README.md"]
exclude_patterns = [".*", "build", "data", "minrl", "runs", "**/runs"]  # saves the search in large folders
extensions = ["myst_parser"]
myst_heading_anchors = 4  # the same anchors as on GitHub
html_theme = "furo"
html_title = "minrl"
html_show_copyright = False
html_copy_source = False
html_static_path = ["static"]
html_css_files = ["minrl.css"]
html_additional_pages = {"index": "to_readme.html"}
templates_path = ["templates"]


def sidebar():
    """A hidden table of contents for each section of the index."""
    trees = [f"```{{toctree}}\n:hidden:\n\nAll pages <{INDEX}>\n```"]
    for section in (ROOT / f"{INDEX}.md").read_text().split("\n## ")[1:]:
        caption = section.partition("\n")[0]
        links = re.findall(r"^\| \[([^\]]+)\]\(([\w./]+)\.md\)", section, re.MULTILINE)
        entries = [f"{title} <{posixpath.normpath(f'docs/{page}')}>" for title, page in links]
        trees.append(f"```{{toctree}}\n:hidden:\n:caption: {caption}\n\n" + "\n".join(entries) + "\n```")
    return "\n\n".join(trees)


def add_sidebar(app, page, source):
    if page == root_doc:
        source[0] += f"\n{sidebar()}\n"


def setup(app):
    app.connect("source-read", add_sidebar)
