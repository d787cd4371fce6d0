"""Whatever stands in a sweep file or on its command line is planned, or refused in one line.

A dry run writes nothing but its cache of checks.

Files and command lines are made up, most of them from a good one with something odd in it, and go through `minrl sweep
--dry-run` itself. MINRL_CASES=1500 tries that many; what they have found is in `test_found_by_anything.py`.
"""

import contextlib
import io
import json
import math
import os
import sys
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from datetime import date
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import yaml
from hypothesis import HealthCheck, event, given, settings
from hypothesis import strategies as st

import minrl
from minrl.config import default_settings
from minrl.config.compose import config_from_dict, config_to_dict
from minrl.config.preset_files import PRESET_GROUPS, list_presets
from minrl.core.errors import ConfigError
from minrl.sweeps.file.schema import list_sweep_keys
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import PlannedTrial, build_plan_entries, expand_to_trials
from minrl.trainer.recording.trial_ids import compute_trial_id
from tests.command import SERVER

pytestmark = pytest.mark.long

USUAL = 60
CASES = int(os.environ.get("MINRL_CASES", USUAL))
DEFAULTS = default_settings()
GOOD: dict[str, Any] = {"name": "s", "variants": {"grpo": ["algorithm=grpo"]}, "seeds": [0, 1]}

# --- what is written --------------------------------------------------------------------------------------------------

# What YAML, a shell, Hydra, a path or an import could take for something else.
WORDS = r"""
    ~ null yes NO on 1:30 010 0x1 0o7 1_000 +1 -0 1e400 1e-400 .5 nan .nan inf -.inf 2020-01-01 2020-01-01T00:00:00Z
    = << *x &x !x @ ` % # .. . / ../.. ../../out /tmp/out ~/out ~nosuch/x a/b a\b C: con -rf --help
    ${seed} ${oc.env:HOME} ${now:} $HOME $(x) `x` {{x}} { } [ ] ' " \ a=b
    subprocess:Popen os:system : x: :x module:Class grpo tiny é 😀
"""
TRAPS = (
    *WORDS.split(),
    *("", " ", "a b", "\n", "a\nb", "\t", "\r", "\x00", "\x1b[2J", "\x7f", "\ud800", "\ufeff", "\uff47rpo", "\u202e"),
    *("x" * 300, "9" * 5000, "[" * 3000),
)
WHOLE = (0, 1, -1, 2, 3, 7, 64, 99_999, 2**31, 2**63, 10**30, 10**400)
BROKEN = (0.0, -0.0, 0.5, 1e-300, 1e300, math.inf, math.nan)

odd = st.one_of(
    st.sampled_from(TRAPS),
    st.sampled_from(WHOLE + BROKEN),
    st.none() | st.booleans() | st.integers() | st.floats() | st.dates(max_value=date(2030, 1, 1)),
    st.text(max_size=12),
)
odder = st.recursive(
    odd, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(odd, inner, max_size=2), max_leaves=5
)


def near(key: str) -> st.SearchStrategy[Any]:
    """A value that the key might well have."""
    usual = DEFAULTS[key]
    if isinstance(usual, bool):
        return st.booleans()
    if isinstance(usual, int | float):
        return st.sampled_from([usual, usual * 2, usual * 4, usual + 1])
    return st.just(usual)


def said(value: object) -> str:
    """As an override writes it."""
    return {None: "null", True: "true", False: "false"}.get(value, str(value)) if value.__hash__ else str(value)


def of(group: str) -> st.SearchStrategy[str]:
    return st.sampled_from(list_presets(group)).map(lambda name: f"{group}={name}")


key = st.sampled_from([*DEFAULTS])
keys = st.one_of(
    key, st.sampled_from([*PRESET_GROUPS, "task.params.seed", "task.params.levels", "trainer.stop_at.x", "seed"])
)
sensible = key.flatmap(lambda name: near(name).map(lambda value: f"{name}={said(value)}"))
strange = st.one_of(
    st.tuples(keys, odder).map(lambda pair: f"{pair[0]}={said(pair[1])}"),
    st.tuples(st.sampled_from(["", "+", "~", "~~"]), keys, st.sampled_from(["", "=", "=1", "==", "=1,2"])).map("".join),
    st.sampled_from(PRESET_GROUPS).flatmap(of),
    odd,
)
label = st.sampled_from(["grpo", "a", "1", "0x1", "yes", "a.b"])
axis = key.flatmap(lambda name: st.tuples(st.just(name), st.lists(near(name), min_size=1, max_size=3)))
duration = st.tuples(odd, st.sampled_from(["h", " min", "s", "  s", " days", ""])).map(
    lambda pair: f"{pair[0]}{pair[1]}"
)
metric = st.sampled_from(["reward/accuracy", "val/all/average_at_4"])

# For each key of a file something that it may well have, and something stranger.
FIELDS: dict[str, tuple[st.SearchStrategy[Any], st.SearchStrategy[Any]]] = {
    "name": (label, odd),
    "variants": (
        st.dictionaries(label, st.tuples(of("algorithm"), sensible).map(list), min_size=1, max_size=3),
        st.dictionaries(label | odd, st.lists(strange, max_size=2), max_size=2),
    ),
    "seeds": (st.lists(st.integers(0, 9), min_size=1, max_size=3, unique=True), st.lists(odd, max_size=3)),
    "scale": (st.just("tiny"), st.sampled_from(list_presets("scale")) | odd),
    "overrides": (st.lists(sensible, max_size=2), st.lists(strange, max_size=2)),
    "axes": (
        st.lists(axis, max_size=2).map(dict),
        st.tuples(keys | odd, st.lists(odder, max_size=3)).map(lambda pair: {pair[0]: pair[1]}),
    ),
    "resources": (st.just({"cpus": 1}), st.dictionaries(st.sampled_from(["cpus", "gpus", "cpu"]), odd, max_size=2)),
    "concurrency": (st.integers(1, 9), odd),
    "stop": (st.dictionaries(metric, st.floats(0, 1), max_size=2), st.dictionaries(metric | odd, odd, max_size=2)),
    "budget": (
        st.just({"hours": 1.5}),
        st.dictionaries(st.sampled_from(["hours", "seconds", "days"]), odd, max_size=2) | duration,
    ),
    "grace": (st.sampled_from(["90 s", "2 min"]), duration | odd),
    "retries": (st.integers(0, 9), odd),
}
good = st.fixed_dictionaries({}, optional={name: usual for name, (usual, _) in FIELDS.items()}).map(
    lambda own: GOOD | own
)
changed = st.sampled_from([*FIELDS]).flatmap(lambda name: st.tuples(st.just(name), FIELDS[name][1] | odder))
content = good | st.tuples(good, changed).map(lambda pair: pair[0] | dict([pair[1]]))
line = st.tuples(st.sampled_from(list(list_sweep_keys())), st.sampled_from(TRAPS)).map(": ".join)
text = st.one_of(
    *[content.map(lambda given: yaml.dump(given, allow_unicode=True))] * 5,
    st.lists(line, min_size=1, max_size=3).map(lambda lines: "\n".join([yaml.safe_dump(GOOD), *lines])),
    odder.map(lambda given: yaml.dump(given, allow_unicode=True)) | st.text(max_size=40),
)
WITH_VALUE = "--add-seeds --concurrency --runs-dir --tracking-uri --allow-code --address --max-seeds"
seeds_told = st.tuples(st.integers(0, 99), st.integers(0, 99)).map(lambda pair: f"{pair[0]}-{pair[1]}")
value = st.sampled_from([trap for trap in TRAPS if trap.isascii() and "\0" not in trap]) | seeds_told
option = st.one_of(
    st.tuples(st.sampled_from(WITH_VALUE.split()), value).map("=".join),
    st.sampled_from(["--offline", "--dry-run", "--details", "--no-such-option"]),
)
options = st.just([]) | st.just([]) | st.lists(option, max_size=2)


# --- what comes of it -------------------------------------------------------------------------------------------------

WRITING = os.O_WRONLY | os.O_RDWR | os.O_CREAT
MOVING = ("os.mkdir", "os.rename", "os.remove", "os.link", "os.symlink", "os.chmod", "os.truncate", "shutil.move")
OUTSIDE = ("subprocess.Popen", "os.system", "os.exec", "os.fork", "os.posix_spawn", "socket.connect", "webbrowser.open")

# The test's own file, a folder that torch makes itself where it is imported, and minrl's cache of finished checks.
KNOWN = ("s.yaml", "torchinductor", "/minrl/checks")


@dataclass
class Watch:
    """Notes, while it is on, whatever this process would change or start. Python's audit hooks cannot be taken away."""

    on: bool = False
    seen: list[str] = field(default_factory=list)

    def __call__(self, name: str, arguments: tuple[Any, ...]) -> None:
        if not self.on:
            return
        writes = name == "open" and isinstance(arguments[2], int) and arguments[2] & WRITING
        if (writes and arguments[0] != os.devnull) or name in MOVING or name in OUTSIDE:
            self.seen.append(f"{name} {arguments[:2]!r}")


WATCH = Watch()


def run_watched(test: Callable[[Path], None], place: Path) -> None:
    """Runs a test in another process, because an audit hook would slow all later tests of this one."""
    with ProcessPoolExecutor(1, mp_context=SERVER) as pool:
        pool.submit(_run_with_hook, test, place).result()


def _run_with_hook(test: Callable[[Path], None], place: Path) -> None:
    """The current directory, with a runs folder, and nobody's settings. The network is another machine's affair."""
    sys.addaudithook(WATCH)
    (place / "runs").mkdir()
    with pytest.MonkeyPatch.context() as patch, TemporaryDirectory() as cache:
        Path(cache, "minrl").mkdir()
        patch.setenv("XDG_CACHE_HOME", cache)
        patch.chdir(place)
        patch.setenv("HOME", str(place))
        patch.setattr(sys, "dont_write_bytecode", True)
        patch.setattr("minrl.config.machine.why_not_on_hub", lambda kind, name: "there is no network")
        for name in ("MINRL_RUNS_DIR", "MLFLOW_TRACKING_URI"):
            patch.delenv(name, raising=False)
        dry_run(place, yaml.safe_dump(GOOD))  # what is imported is imported now
        test(place)


@dataclass(frozen=True)
class Said:
    code: object
    out: str
    error: str


def dry_run(folder: Path, text: str, *options: str) -> Said:
    """`minrl sweep s.yaml --dry-run` on this text, in this process."""
    (folder / "s.yaml").write_text(text, encoding="utf-8", errors="surrogatepass")
    out, error = io.StringIO(), io.StringIO()
    with pytest.MonkeyPatch.context() as patch, contextlib.redirect_stdout(out), contextlib.redirect_stderr(error):
        patch.setattr(sys, "argv", ["minrl", "sweep", "s.yaml", "--dry-run", *options])
        with pytest.raises(SystemExit) as ended:
            minrl.main()
    return Said(ended.value.code, out.getvalue(), error.getvalue())


def check(folder: Path, text: str, *options: str) -> str:
    """Raises `AssertionError` unless `minrl` does what this file's first line says; returns how the case ended."""
    WATCH.seen.clear()
    WATCH.on = False
    (folder / "s.yaml").write_text("")
    before = sorted(folder.rglob("*"))
    WATCH.on = True
    try:
        done = dry_run(folder, text, *options)
    finally:
        WATCH.on = False
    unexpected = [each for each in WATCH.seen if not any(known in each for known in KNOWN)]
    assert not unexpected, unexpected
    assert sorted(folder.rglob("*")) == before
    if done.code == 2:
        assert done.out == ""
        if done.error.endswith("--help`.\n"):  # typer's own, of an option's type or name
            return "usage"
        lines = done.error.removesuffix("\n")
        assert lines.startswith("error: "), done.error
        assert lines.isprintable(), repr(lines)
        assert 12 < len(lines) < 1500, f"{len(lines)} characters: {lines[:300]}"
        return "refused"
    assert done.code == 0, done
    if "--help" in options:
        return "help"
    check_trials(folder / "s.yaml")
    return "planned"


def check_trials(file: Path) -> None:
    """The trials are the same when read again, have places of their own, and record what they were told."""
    spec = load_spec(file)
    trials, again = (expand_to_trials(spec, missing=[]) for _ in range(2))
    assert trials == again
    assert trials
    planned = build_plan_entries(trials)
    assert json.loads(json.dumps(planned, allow_nan=False)) == planned
    assert len({trial.directory for trial in trials}) == len(trials)
    for trial in trials[:2]:
        check_recorded(trial)


def check_recorded(trial: PlannedTrial) -> None:
    assert trial.directory == Path(trial.directory).name
    assert trial.directory.isprintable()
    assert len(trial.directory.encode()) <= 255
    recorded = config_from_dict(yaml.safe_load(yaml.safe_dump(config_to_dict(trial.config), sort_keys=False)))
    assert compute_trial_id(recorded) == compute_trial_id(trial.config) == trial.identity.trial_id


@settings(
    max_examples=CASES,
    deadline=None,
    database=None,
    derandomize=CASES == USUAL,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large],
)
@given(text=text, options=options)
def check_drawn_file(folder: Path, text: str, options: list[str]) -> None:
    event(check(folder, text, *options))


def check_drawn_files(folder: Path) -> None:
    """A plain function, because Hypothesis's wrapper cannot be pickled."""
    check_drawn_file(folder)


def check_good_files(folder: Path) -> None:
    assert check(folder, yaml.safe_dump(GOOD)) == "planned"
    assert check(folder, yaml.safe_dump(GOOD), "--add-seeds=5-7") == "planned"
    assert check(folder, yaml.safe_dump(GOOD | {"name": ".."})) == "refused"
    with pytest.raises(ConfigError):
        load_spec(folder / "nowhere.yaml")


@pytest.mark.release
@pytest.mark.timeout(0 if CASES > USUAL else 300)
def test_a_sweep_file_is_planned_or_rejected_in_one_line(tmp_path: Path) -> None:
    run_watched(check_drawn_files, tmp_path)


def test_a_good_file_is_planned(tmp_path: Path) -> None:
    run_watched(check_good_files, tmp_path)
