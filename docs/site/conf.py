"""Builds the site from the repository's Markdown files: `make site`.

The README is the first page. The sidebar follows the headings and links of docs/README.md, so the pages need no
markup that only Sphinx understands. The exception is the Python API reference, which autodoc builds from docstrings.
"""

import posixpath
import re
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
INDEX = "docs/README"
# Users construct these classes. minrl creates all others, so the reference hides their constructors.
CONSTRUCTED_BY_USERS = {"minrl.Episode", "minrl.Graded", "minrl.Problem"}

sys.path.insert(0, str(ROOT))  # autodoc must import this checkout

project = "minrl"
root_doc = "README"
include_patterns = ["*.md", "docs/**.md", "benchmarks/README.md", "benchmarks/studies/*.md", "examples/README.md"]
exclude_patterns = [".*", "build", "data", "minrl", "runs", "**/runs"]  # saves the search in large folders
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon"]
myst_heading_anchors = 4  # the same anchors as on GitHub
html_theme = "furo"
html_title = "minrl"
html_show_copyright = False
html_copy_source = False
html_static_path = ["static"]
html_search_scorer = str(ROOT / "docs/site/search_scorer.js")
html_css_files = ["minrl.css"]
html_additional_pages = {"index": "to_readme.html"}
templates_path = ["templates"]

autodoc_default_options = {"members": True}
autodoc_member_order = "groupwise"
autodoc_typehints = "description"
autodoc_typehints_description_target = "documented_params"
default_role = "py:obj"  # `name` in a docstring is a link, so a name that is not public fails the build
smartquotes_action = "De"  # keeps quotes straight, because readers copy quoted values into code
toc_object_entries_show_parents = "hide"
# Types in annotations need no page. Links to other projects would need the network.
nitpick_ignore_regex = [("py:(class|data)", ".*"), ("py:exc", "IndexError|KeyboardInterrupt")]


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


def hide_constructor(app, kind, name, value, options, signature, return_annotation):
    if kind == "class" and signature and name not in CONSTRUCTED_BY_USERS:
        return "", None
    return None


def shorten_attribute_types(app, kind, name, value, options, lines):
    """Moves each attribute's type next to its name, as for properties, and drops the module paths."""
    attribute_index = None
    for index, line in enumerate(list(lines)):
        if line.startswith(".. attribute::"):
            attribute_index = index
        elif line.startswith("   :type:") and attribute_index is not None:
            del lines[index]
            lines.insert(attribute_index + 1, re.sub(r"(\w+\.)+", "", line))


def setup(app):
    app.connect("autodoc-process-docstring", shorten_attribute_types, priority=600)  # after napoleon
    app.connect("autodoc-process-signature", hide_constructor)
    app.connect("source-read", add_sidebar)
