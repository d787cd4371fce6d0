"""Runs the notebooks and keeps what they show, figures as pictures, so that a code host can show them.

`make notebooks`, to be run when the shipped runs or the figures have changed. Needs the `dev` extra and a browser
of the Chrome family. Arguments name the notebooks to run; the default is all.
"""

import base64
import io
import sys
import tempfile
from pathlib import Path
from typing import Any

import nbformat
from nbclient import NotebookClient
from PIL import Image

from minrl.analysis.figures import images
from tests.analysis.test_notebooks import FOLDER, PLOTLY

PALETTE_SIZE = 128  # of a picture: as many as its curves and bands need, and a quarter of the bytes


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:  # one for all, so that the toy base model is trained once
        for file in list(map(Path, sys.argv[1:])) or sorted(FOLDER.glob("*.ipynb")):
            _rerun_notebook(file, folder)


def _rerun_notebook(file: Path, folder: str) -> None:
    notebook = nbformat.read(file, as_version=4)
    NotebookClient(notebook, timeout=600, resources={"metadata": {"path": folder}}).execute()
    for cell in notebook.cells:
        cell.metadata.pop("execution", None)
        if cell.cell_type == "code":
            cell.execution_count = None
            cell.outputs = [_shrink_cell_output(output) for output in cell.outputs if output.output_type != "stream"]
    nbformat.write(notebook, file)
    print(f"{file.name}: {file.stat().st_size / 1e3:.0f} kB")


def _shrink_cell_output(output: Any) -> Any:
    if "execution_count" in output:
        output.execution_count = None
    if "text/html" in output.data:
        output.data.pop("text/plain", None)  # it repeats the HTML
    if PLOTLY in output.data:  # Plotly's own renderer would start a browser that contacts other hosts
        [picture] = images.render_images([images.ImageRequest(output.data[PLOTLY], "png", 1)])
        output.data = {"image/png": _compress_png(picture)}
    return output


def _compress_png(picture: bytes) -> str:
    """Reduces a PNG to a palette, and returns it in base64."""
    smaller = io.BytesIO()
    with Image.open(io.BytesIO(picture)) as image:
        image.convert("RGB").quantize(PALETTE_SIZE).save(smaller, "PNG", optimize=True)
    return base64.b64encode(smaller.getvalue()).decode()


if __name__ == "__main__":
    main()
