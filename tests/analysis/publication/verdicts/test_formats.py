"""`minrl claims`: what it prints and writes, and what it refuses."""

from __future__ import annotations

import csv
import io
import json
import re
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
import typer
from rich.console import Console
from typer.testing import CliRunner, Result

from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.publication.verdicts.files import build_claim_tests_frame, verdicts_to_json
from minrl.analysis.publication.verdicts.page import render_verdicts_page
from minrl.analysis.publication.verdicts.terminal import render_verdict_table
from minrl.analysis.runs.source import make_results_file_name
from minrl.cli.claims import claims_command
from minrl.core import keys
from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from tests.analysis.conftest import Planted, Store

SCORE = keys.val_key(keys.VAL_ALL, keys.average_at(4))


def claims(store: Store, *arguments: str) -> Result:
    app = typer.Typer()
    app.command()(claims_command)
    given = [*arguments, "--runs-dir", str(store.runs_dir), "--tracking-uri", store.uri]
    return CliRunner().invoke(app, given, env={"COLUMNS": "120"})


def test_claims_writes_four_files(store: Store, tmp_path: Path) -> None:
    done = claims(store, "pair", "--out", str(tmp_path / "out"))
    assert done.exit_code == 0, done.output
    assert "RAFT++ ends close to GRPO." in done.output
    names = ["claims.html", "claims.md", "claims.csv", "claims.json"]
    assert done.output.split()[-4:] == [str(tmp_path / "out" / name) for name in names]
    entries = json.loads((tmp_path / "out" / "claims.json").read_text())
    assert [claim["id"] for claim in entries] == list(range(1, 18))
    third = entries[2]["tests"][0]
    # raftpp lies 0.1 below grpo on both seeds; without a spread the sign-flip p, 2^-2, stands in
    assert (third["effect"], third["n"]) == (pytest.approx(-0.1), 2)
    assert entries[2]["verdict"] == "undecided"


def test_the_text_of_a_claim_stays_text_in_every_file(store: Store, tmp_path: Path) -> None:
    tests = "[{endpoint: score, of: raftpp, against: grpo, test: superiority, direction: greater}]"
    relevant = "{score: {difference: 0.01, because: 'one | two'}}"
    statement = "'=a|b <b>x</b> [link](http://x) [/old]'"
    (tmp_path / "mine.yaml").write_text(f"relevant: {relevant}\nclaims: [{{statement: {statement}, tests: {tests}}}]\n")
    done = claims(store, "pair", "--claims", str(tmp_path / "mine.yaml"), "--out", str(tmp_path / "out"))
    assert done.exit_code == 0, done.output
    assert "[/old]" in done.output
    written = {name: (tmp_path / "out" / f"claims.{name}").read_text() for name in ("html", "md", "csv")}
    assert "<b>x" not in written["html"] + written["md"]
    assert not re.search(r"(?<!\\)\[link\]\(", written["md"])
    assert len({len(re.findall(r"(?<!\\)\|", line)) for line in written["md"].splitlines() if line[:1] == "|"}) == 1
    cells = [cell for row in csv.reader(io.StringIO(written["csv"])) for cell in row]
    assert [cell for cell in cells if cell.startswith("=")] == []


def test_verdicts_on_other_sweeps_are_not_overwritten(store: Store) -> None:
    done = claims(store, "pair")
    assert done.exit_code == 0, done.output
    assert (store.runs_dir / "claims" / "pair" / "claims.html").is_file()
    assert (
        make_results_file_name(["paper_ablation", "shipped/tiny.zip", "toy.zip:pair"])
        == "paper_ablation,tiny.zip,pair@toy.zip"
    )


def test_as_json_stdout_holds_the_verdicts_and_nothing_else(store: Store, tmp_path: Path) -> None:
    done = claims(store, "pair", "--json", "--out", str(tmp_path / "out"))
    assert done.exit_code == 0, done.output
    assert json.loads(done.stdout) == json.loads((tmp_path / "out" / "claims.json").read_text())
    assert str(tmp_path / "out" / "claims.html") in done.stderr


def test_wrong_input_writes_nothing(store: Store, tmp_path: Path) -> None:
    done = claims(store, "pear", "--out", str(tmp_path / "out"))
    assert isinstance(done.exception, ConfigError)
    assert "did you mean 'pair'" in str(done.exception)
    assert not (tmp_path / "out").exists()


def test_a_file_as_output_folder_is_rejected(store: Store, tmp_path: Path) -> None:
    (tmp_path / "out").touch()
    done = claims(store, "pair", "--out", str(tmp_path / "out"))
    assert "is a file: give a folder to write to" in str(done.exception)


@pytest.fixture(scope="module")
def world(planted: Planted) -> list[ClaimVerdict]:
    variants = {"raft": {SCORE: -0.03}, "raftpp": {}, "grpo": {}, "reinforce": {}}
    return evaluate_claims([planted(variants, range(5), stopped={("grpo", 0): 12})])


@pytest.mark.long
@pytest.mark.parametrize("width", [80, 100, 140])
def test_the_table_fits_its_terminal(width: int, world: list[ClaimVerdict]) -> None:
    console = Console(width=width, file=io.StringIO())
    console.print(render_verdict_table(world, width))
    lines = console.file.getvalue().splitlines()  # type: ignore[attr-defined]
    assert max(map(len, lines)) <= width
    text = " ".join(" ".join(lines).split())
    assert "same direction" in text
    assert "used although not complete: grpo seed 0 (diverged, last step 12)" in text
    assert "left out in ratio of entropy AUC and steps to half of the entropy: " in text
    assert re.search(r"17 claims: \d+ same direction, ", text)
    assert ("p corr." in text) is (width >= 120)


def test_the_page_needs_no_network_and_holds_every_claim(world: list[ClaimVerdict]) -> None:
    html = render_verdicts_page(world, "Claims <of> a paper")
    assert "<h1>Claims &lt;of&gt; a paper</h1>" in html
    assert not re.findall(r"(?:src|href)=['\"](?!#)", html)
    assert "http" not in html
    assert all(f"id=claim-{number}>" in html for number in range(1, 18))
    assert "nan" not in html.lower().replace("finance", "")


def test_the_frame_has_one_row_per_comparison(world: list[ClaimVerdict]) -> None:
    rows = list(csv.DictReader(io.StringIO(build_claim_tests_frame(world).to_csv(index=False))))
    assert len(rows) == sum(len(verdict.findings) + len(verdict.beside) for verdict in world)
    first = next(row for row in rows if row["claim"] == "2")
    assert (first["verdict"], first["role"], first["n"]) == ("supported", "decides", "5")
    assert float(first["effect"]) == pytest.approx(0.03, abs=0.01)


def test_json_has_no_nan_or_infinity(world: list[ClaimVerdict]) -> None:
    def refuse(constant: str) -> None:
        raise AssertionError(constant)

    entries = json.loads(verdicts_to_json(world), parse_constant=refuse)
    assert entries[1]["tests"][0]["units"][0].keys() == {"base", "seed", "difference"}
    assert entries[2]["diverged"]["GRPO"] == {"runs": 5, "diverged": 1}
    assert entries[0]["p_holm"] is None
