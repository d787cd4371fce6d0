"""Reads a claims file, and reports the first mistake in one line.

Nothing in the file is executed, except for custom endpoints.
"""

import difflib
import runpy
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from shlex import quote
from typing import Any

import numpy as np

from minrl.analysis.claims.catalogue import Claim, ClaimCatalogue, ComparisonRequest, Direction, HypothesisKind
from minrl.analysis.claims.confirmations import strip_confirmation_suffix
from minrl.analysis.claims.schema import CLAIMS_SCHEMA, describe_place
from minrl.analysis.measures.budget import endpoint_supports_budget
from minrl.analysis.measures.endpoints import ENDPOINTS, LOG_RATIO, Curves, Endpoint, get_endpoint
from minrl.analysis.measures.pair_endpoints import PAIR_ENDPOINTS
from minrl.analysis.measures.x_axis import XAxis, parse_budget
from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.analysis.statistics.means import Array
from minrl.config import default_settings
from minrl.config.metrics import describe_unknown_metric
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.files import parse_user_path
from minrl.core.keys import EVALUATIONS
from minrl.core.schemas import check_schema
from minrl.core.values import read_yaml

CLAIMS_FILE = Path(__file__).with_name("claims.yaml")
# Claims of other papers. Each file has the name of the sweep that creates its runs.
PAPERS_DIR = Path(__file__).with_name("papers")
STUDIES_DIR = Path(__file__).with_name("studies")  # the plans of minrl's own studies, named in the same way
PAPER_STATEMENTS = "paper_small"  # the built-in file with the four statements
SHARE_KEYS = ("leader", "above")
PILOT_SUFFIX = "_pilot"  # of a sweep that tries another on a few seeds
_SWEEPS_WITH_STATEMENTS = (PAPER_STATEMENTS + PILOT_SUFFIX, "paper_asdiv")  # they have the same planned tests


def find_claims_file(name: str | Path | None, sweeps: Sequence[str] = ()) -> Path:
    """The claims file at this path, or the built-in one with this name.

    Without `name`, it is the file of the sweep (also if tuned or a confirmation), if there is only one and it has
    claims, or else that of arXiv 2504.11343. Raises `ConfigError` if the file does not exist.
    """
    built_in = list_sweep_claims_files()
    if name is None:
        sweep = strip_confirmation_suffix(sweeps[0]).removesuffix(TUNED_SUFFIX) if len(sweeps) == 1 else ""
        return built_in.get(PAPER_STATEMENTS if sweep in _SWEEPS_WITH_STATEMENTS else sweep, CLAIMS_FILE)
    path = parse_user_path(name, "--claims")
    if path.is_file():
        return path
    if str(name) not in built_in:
        raise ConfigError(
            f"no claims file {name}{did_you_mean(str(name), list(built_in))}; built-in: {', '.join(built_in)}"
        )
    return built_in[str(name)]


def format_claims_option(file: Path | None, sweeps: Sequence[str]) -> str:
    """The `--claims` option after a space, or "" if a command on these sweeps finds the file without it."""
    if file is None or file == find_claims_file(None, sweeps):
        return ""
    return f" --claims {file.stem if file in list_sweep_claims_files().values() else quote(str(file))}"


def list_paper_claims_files() -> dict[str, Path]:
    """The built-in claims files of other papers, by name."""
    return {path.stem: path for path in sorted(PAPERS_DIR.glob("*.yaml"))}


def list_sweep_claims_files() -> dict[str, Path]:
    """The built-in claims files that belong to one sweep, by its name."""
    return list_paper_claims_files() | {path.stem: path for path in sorted(STUDIES_DIR.glob("*.yaml"))}


def load_claims(path: Path = CLAIMS_FILE) -> ClaimCatalogue:
    """The claims in `path`. Raises `ConfigError` with the file and the claim for anything that it does not understand.

    A file needs `claims`, each with a statement and tests. It also needs `relevant`, with the smallest difference that
    matters for each tested endpoint. Without `roles`, tests name variants by their labels. Without `questions`, all
    claims are corrected together.
    """
    is_built_in = path == CLAIMS_FILE or path.parent in (PAPERS_DIR, STUDIES_DIR)
    content = _read_built_in_file(path) if is_built_in else read_yaml(path)
    try:
        check_schema(content, CLAIMS_SCHEMA, partial(describe_place, content))
    except ConfigError as error:
        raise ConfigError(f"{path}: {error}") from error
    reader = _ClaimsParser(path, content)
    gain = reader.parse_gain(content["gain"]) if "gain" in content else None
    entries = content["claims"]
    if not entries:
        raise ConfigError(f"{path}: claims is empty: write at least one, with a statement and tests")
    claims = tuple(reader.parse_claim(entry, number) for number, entry in enumerate(entries, start=1))
    ids = [claim.id for claim in claims]
    duplicates = sorted({number for number in ids if ids.count(number) > 1})
    if duplicates:
        raise ConfigError(f"{path}: claim {duplicates[0]} occurs twice: give each claim its own id")
    tests = [test for claim in filter(None, (*claims, gain)) for test in (*claim.tests, *claim.beside)]
    roles = reader.roles or {role: role for test in tests for role in test.roles}
    title, control = str(content.get("title", path.stem)), content.get("gain", {}).get("control")
    catalogue = ClaimCatalogue(roles, reader.reference, reader.questions, claims, title, path)
    return replace(
        catalogue, gain=gain, control=control, names_methods=is_built_in, evaluation=content.get("evaluation")
    )


def _read_built_in_file(path: Path) -> Any:
    """The content of the file. With `claims_of` and `ids`, it is these claims of another study, for its own sweep."""
    content = read_yaml(path)
    if "claims_of" not in content:
        return content
    other = read_yaml(path.with_stem(content["claims_of"]))
    claims = [claim | {"sweeps": [path.stem]} for claim in other["claims"] if claim["id"] in content["ids"]]
    questions = {claim["question"]: other["questions"][claim["question"]] for claim in claims}
    tests = [test for claim in claims for test in (*claim["tests"], *claim.get("beside", ()))]
    sides = [entry.get(key) for entry in (*tests, other["gain"]) for key in ("of", "against", "leader", "control")]
    used = {role for side in sides for role in (side if isinstance(side, list) else [side])}
    roles = {role: method for role, method in other["roles"].items() if role in used}
    return other | {"claims": claims, "questions": questions, "roles": roles}


class _ClaimsParser:
    """Reads claims with the sections that they share."""

    def __init__(self, path: Path, content: Mapping[str, Any]) -> None:
        self._path = path
        self._paper = content.get("paper", "")
        self.roles: dict[str, str] = content.get("roles", {})
        by_label: dict[str, str] = {}
        for role, label in self.roles.items():
            other = by_label.setdefault(str(label), role)
            if other is not role:
                raise ConfigError(f"{path}: roles {other} and {role} are both {label}: give each its own label")
        self.questions: dict[str, str] = content.get("questions", {"": ""})
        self.reference = self._parse_settings(content.get("reference", {}), f"{path}: reference")
        self._custom_endpoints = {
            name: self._parse_endpoint(name, entry) for name, entry in content.get("endpoints", {}).items()
        }
        self._relevant = {
            name: self._parse_relevant_difference(name, entry) for name, entry in content["relevant"].items()
        }

    def parse_claim(self, entry: Any, number: int) -> Claim:
        """The claim at this position of the file, which is also its id if it has none."""
        location = f"{self._path}: claim {entry.get('id', number)}"
        if not str(entry["statement"] or "").strip():
            raise ConfigError(f"{location}: the statement is empty: write what the claim says")
        question = entry.get("question", next(iter(self.questions)))
        _check_known(question, self.questions, f"{location}: question")
        tests = self._parse_tests(entry["tests"], location)
        if not tests or any(test.test is HypothesisKind.description for test in tests):
            raise ConfigError(
                f"{location}: tests needs at least one test, and a description is none: write it under beside"
            )
        may_differ = entry.get("may_differ")
        return Claim(
            id=entry.get("id", number),
            statement=str(entry["statement"]),
            tests=tests,
            beside=self._parse_tests(entry.get("beside", []), location),
            where=str(entry.get("where", "")),
            paper=str(entry.get("paper", self._paper)),
            question=question,
            sweeps=tuple(map(str, entry.get("sweeps", []))),
            may_differ=None if may_differ is None else tuple(map(str, may_differ)),
            notes={status: str(text) for status, text in entry.get("notes", {}).items()},
        )

    def parse_gain(self, entry: Any) -> Claim:
        """The section `gain`, as a claim that one role beats the base model and the control."""
        location = f"{self._path}: gain"
        self._check_has_levels(entry["endpoint"], location)
        if self.roles:
            self.roles.setdefault(UNTRAINED_VARIANT, UNTRAINED_VARIANT)
        test = {"endpoint": entry["endpoint"], "of": entry["of"], "test": "superiority", "direction": "greater"}
        baselines = filter(None, (UNTRAINED_VARIANT, entry.get("control")))
        tests = tuple(self._parse_test(test | {"against": baseline}, location) for baseline in baselines)
        return Claim(0, f"{entry['of']} learns.", tests)

    def _parse_tests(self, entries: Any, location: str) -> tuple[ComparisonRequest, ...]:
        numbered = enumerate(entries, start=1)
        return tuple(self._parse_test(entry, f"{location}, test {number}") for number, entry in numbered)

    def _parse_test(self, entry: Any, location: str) -> ComparisonRequest:
        endpoint = str(entry["endpoint"])
        self._check_endpoint(endpoint, f"{location}: endpoint")
        kind = HypothesisKind(entry["test"])
        of, against = (self._parse_side(entry[side], f"{location}: {side}") for side in ("of", "against"))
        if set(of) == set(against):
            raise ConfigError(f"{location}: {' and '.join(of)} is compared with itself: name another role in against")
        share = None
        if kind is HypothesisKind.share:
            leader, share = self._parse_share(entry, (*of, *against), location)
            against = (leader, *against)
        elif misplaced := [key for key in SHARE_KEYS if key in entry]:
            raise ConfigError(f"{location}: {misplaced[0]} needs `test: share`")
        if endpoint in PAIR_ENDPOINTS and len(of) + len(against) > 2:
            raise ConfigError(f"{location}: {endpoint} compares one role with one: name a single role on each side")
        if ("direction" in entry) != (kind is HypothesisKind.superiority):
            needs = "needs `direction: greater` or `direction: less`"
            raise ConfigError(
                f"{location}: {kind} {needs if kind is HypothesisKind.superiority else 'takes no direction'}"
            )
        relevant = self._relevant.get(endpoint)
        if "margin" in entry:  # for this test only
            relevant = float(entry["margin"])
        if kind is not HypothesisKind.description and relevant is None:
            raise ConfigError(
                f"{location}: {endpoint} has no smallest difference that matters: add "
                f"`{endpoint}: {{difference: ..., because: ...}}` to relevant"
            )
        return ComparisonRequest(
            endpoint=endpoint,
            custom_endpoint=self._custom_endpoints.get(endpoint),
            of=of,
            against=against,
            test=kind,
            direction=Direction(entry["direction"]) if "direction" in entry else None,
            relevant=None if kind is HypothesisKind.description else relevant,
            at=self._parse_settings(entry.get("at", {}), f"{location}: at"),
            picture=bool(entry.get("picture", False)),
            name=entry.get("name"),
            share=share,
        ).at_budget(self._parse_budget(entry, endpoint, location))

    def _parse_share(self, entry: dict[str, Any], roles: Sequence[str], location: str) -> tuple[str, float]:
        """The leader, and the share of its lead that the test asks for. roles: those in `of` and `against`."""
        if missing := [key for key in SHARE_KEYS if key not in entry]:
            raise ConfigError(f"{location} lacks {missing[0]}: add the line `{missing[0]}: ...`")
        leader = self._parse_side(entry["leader"], f"{location}: leader")
        if len(roles) != 2 or len(leader) != 1 or leader[0] in roles:
            raise ConfigError(f"{location}: a share needs three different roles: one each in of, leader and against")
        if self.roles.get(leader[0], leader[0]) == UNTRAINED_VARIANT:
            raise ConfigError(f"{location}: the leader must be a trained variant: name the base model in against")
        self._check_has_levels(str(entry["endpoint"]), location)
        return leader[0], entry["above"]

    def _check_has_levels(self, endpoint: str, location: str) -> None:
        if endpoint in PAIR_ENDPOINTS or (endpoint in ENDPOINTS and ENDPOINTS[endpoint].unit == LOG_RATIO):
            raise ConfigError(f"{location}: {endpoint} measures no gain: use a score, such as steady_score")

    def _parse_budget(self, entry: Mapping[str, Any], endpoint: str, location: str) -> XAxis:
        if "budget" not in entry:
            return XAxis.step
        location = f"{location}: budget"
        budget = parse_budget(str(entry["budget"]), location)
        if endpoint in PAIR_ENDPOINTS or not endpoint_supports_budget(
            self._custom_endpoints.get(endpoint) or get_endpoint(endpoint)
        ):
            raise ConfigError(f"{location}: {endpoint} has no value at other budgets: use score or accuracy_late")
        return budget

    def _parse_side(self, entry: Any, location: str) -> tuple[str, ...]:
        roles = tuple(entry) if isinstance(entry, list) else (entry,)
        for role in roles:
            if self.roles:
                _check_known(role, self.roles, location)
        if not roles or len(set(roles)) < len(roles):
            raise ConfigError(f"{location} must name each role once, not {entry!r}")
        return tuple(map(str, roles))

    def _parse_endpoint(self, name: str, entry: Any) -> Endpoint:
        location = f"{self._path}: endpoints: {name}"
        if name in ENDPOINTS or name in PAIR_ENDPOINTS or "/" in name:
            raise ConfigError(
                f"{location} is an endpoint or a metric already: give yours another name, without a slash"
            )
        return _load_custom_endpoint(entry, self._path.parent, location)

    def _check_endpoint(self, name: Any, location: str) -> None:
        """Accepts the name of an endpoint, or of a metric, which contains a slash and stands for its late mean.

        ``evaluations/NAME`` is the result in a named evaluation, which only the runs can confirm.
        """
        if str(name).startswith(f"{EVALUATIONS}/"):
            return
        if "/" not in str(name):
            _check_known(name, [*ENDPOINTS, *PAIR_ENDPOINTS, *self._custom_endpoints], location)
        elif (unknown := describe_unknown_metric(str(name))) is not None:
            raise ConfigError(f"{location}: {unknown}")

    def _parse_relevant_difference(self, endpoint: str, entry: Any) -> float:
        location = f"{self._path}: relevant"
        self._check_endpoint(endpoint, f"{location}: endpoint")
        return float(entry["difference"])

    def _parse_settings(self, settings: dict[str, Any], location: str) -> dict[str, Any]:
        for key in settings:
            if not str(key).startswith("task.params."):  # defined by a task
                _check_known(key, default_settings(), f"{location}: key")
        return settings


def _check_known(name: Any, allowed: Collection[str], location: str) -> None:
    if name not in allowed:
        close_matches = difflib.get_close_matches(str(name), list(allowed), n=1)
        hint = f"did you mean {close_matches[0]!r}?" if close_matches else f"one of {', '.join(allowed)}"
        raise ConfigError(f"{location} {name!r} is not known: {hint}")


# --- custom endpoints -------------------------------------------------------------------------------------------------
# Custom endpoints of a claims file: functions in a Python file next to it.
#
#     endpoints:
#       rises: {metric: rollout/entropy, measure: "mine:rises", words: steps with rising entropy, unit: steps}
#
# uses the function `rises` of ``mine.py``. This file is executed, so read it first if somebody else has written it.
# Nothing else in a claims file is executed. Installed modules and files in other folders are not searched.


def _load_custom_endpoint(entry: dict[str, Any], folder: Path, location: str) -> Endpoint:
    """The endpoint that `entry` describes. Its function gets `Curves` and returns one number per run.

    Raises `ConfigError`, with `location` in the message, if there is no such function next to the claims file.
    """
    name = str(entry["measure"])
    module, _, function = name.partition(":")
    path = folder / f"{module}.py"
    if not (module.isidentifier() and function.isidentifier()):
        raise ConfigError(f"{location}: measure must be module:function, e.g. mine:rises, not {name!r}")
    if not path.is_file():
        raise ConfigError(f"{location}: measure {name!r}: there is no {module}.py next to the claims file")
    metric = str(entry["metric"])
    if (unknown := describe_unknown_metric(metric)) is not None:
        raise ConfigError(f"{location}: metric: {unknown}")
    measure = _execute_file(path, location).get(function)
    if not callable(measure):
        raise ConfigError(f"{location}: measure {name!r}: {path} has no function {function}")
    return Endpoint(str(entry["words"]), str(entry["unit"]), metric, _with_output_check(measure, path, location))


def _execute_file(path: Path, location: str) -> dict[str, Any]:
    """Executes `path` and returns its names. It is not added to `sys.modules`, so it cannot replace another module."""
    try:
        return runpy.run_path(str(path))
    except (Exception, SystemExit) as error:
        raise ConfigError(f"{location}: {path} {_describe_exception(error, path)}") from error


def _with_output_check(measure: Callable[[Curves], Any], path: Path, location: str) -> Callable[[Curves], Array]:
    """Checks that `measure` returns one number per run. Errors become one line with the line number in `path`."""

    def checked(curves: Curves) -> Array:
        try:
            values = np.asarray(measure(curves), dtype=float)
        except Exception as error:
            raise ConfigError(f"{location}: its measure {_describe_exception(error, path)}") from error
        if values.shape != (runs := len(curves.values),):
            raise ConfigError(f"{location}: its measure must return one number a run, {runs}, not {values.shape}")
        return values

    return checked


def _describe_exception(error: BaseException, path: Path) -> str:
    """``raised ValueError in line 7: ...``, with the last executed line of `path`."""
    line, trace = getattr(error, "lineno", None), error.__traceback__
    while trace is not None:
        line = trace.tb_lineno if trace.tb_frame.f_code.co_filename == str(path) else line
        trace = trace.tb_next
    return f"raised {type(error).__name__} in line {line}: {str(error).splitlines()[0] if str(error) else ''}".rstrip()
