"""A sweep file is refused in one line, with nothing written, exactly when it has a fault."""

import json
import re
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

import minrl
from minrl.config.compose import compose
from minrl.config.preset_files import PRESETS_DIR
from minrl.core.errors import ConfigError
from minrl.core.seeds import parse_seeds
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import build_plan_entries, expand_to_trials, find_differing_settings, format_override

GOOD = """\
name: small
overrides: [trainer.steps=4]
variants:
  grpo: [algorithm=grpo]
  raftpp: [algorithm=raftpp]
seeds: [0, 1]
"""

# what is wrong: (text of the good file, what stands there instead, what the line must name)
FAULTS = {
    "unknown variant": ("[algorithm=grpo]", "[algorithm=grop]", ["algorithm 'grop'", "'grpo'"]),
    "unknown override key": ("trainer.steps=4", "trainer.stepz=4", ["trainer.stepz", "'trainer.steps'"]),
    "unknown sweep key": ("overrides:", "overides:", ["'overides'", "'overrides'"]),
    "a value of the wrong type": ("trainer.steps=4", "trainer.steps=four", ["trainer.steps", "four"]),
    "clip bounds without a ratio": (
        "[algorithm=raftpp]",
        "[algorithm=raft, algorithm.clip_ratio_low=0.2, algorithm.clip_ratio_high=0.2]",
        ["variant raftpp", "algorithm.ratio"],
    ),
    "empty seeds": ("seeds: [0, 1]", "seeds: []", ["seeds is empty", "seeds: [0, 1, 2]"]),
    "seeds that are no list": ("seeds: [0, 1]", "seeds: 3", ["seeds must be a list", "3"]),
    "a seed that is no number": ("seeds: [0, 1]", "seeds: [0, one]", ["seeds must be a list of whole numbers"]),
    "an unknown variant first": ("seeds: [0", "priority: [grop]\nseeds: [0", ["priority", "'grop'", "'grpo'"]),
    "tags as a list": ("seeds: [0", "tags: [pilot]\nseeds: [0", ["tags must be a mapping"]),
    "a tag of minrl": ("seeds: [0", "tags: {minrl.sweep_id: x}\nseeds: [0", ["tags", "minrl.sweep_id"]),
    "a tag that YAML changes": ("seeds: [0", "tags: {version: 1.10}\nseeds: [0", ["tags.version", "quotes"]),
    "an unknown upload": ("seeds: [0", "upload: [weights]\nseeds: [0", ["upload", "weights"]),
    "a variant alone": ("seeds: [0", "priority: grpo\nseeds: [0", ["priority must be a list", "[grpo]"]),
    "a price of nothing": ("seeds: [0", "price: 2.50\nseeds: [0", ["price must be an amount", "2.50 EUR"]),
    "a command to be run": ("seeds: [0", "notify: touch x\nseeds: [0", ["notify must be the address", "--notify"]),
    "a repeated seed": ("seeds: [0, 1]", "seeds: [1, 1]", ["seeds has 1 more than once"]),
    "missing seeds": ("seeds: [0, 1]\n", "", ["seeds is missing"]),
    "a duplicate trial": ("raftpp: [algorithm=raftpp]", "same: [algorithm=grpo]", ["grpo-seed0", "same-seed0"]),
    "a repeated variant": ("raftpp: [", "grpo: [", ["line 5", "'grpo' is given twice"]),
    "not YAML": ("[algorithm=grpo]", "[algorithm=grpo", ["not YAML", "line"]),
    "no mapping": (GOOD, "- grpo\n", ["mapping", "variants"]),
    "a label with a blank": ("raftpp: [", "raft pp: [", ["'raft pp'", "letters"]),
    "a missing model path": ("trainer.steps=4", "model.path=./nowhere", ["model.path", "nowhere"]),
    "a name that is taken": ("name: small", "name: compare", ["'compare'", "reserved for a folder of minrl"]),
    "an unknown scale": ("overrides:", "scale: tyni\noverrides:", ["scale 'tyni'", "'tiny'"]),
    "overrides that are no list": ("[trainer.steps=4]", "trainer.steps=4", ["overrides must be a list"]),
    "the seed as an override": ("trainer.steps=4", "seed=4", ["seed=4", "seeds"]),
    "an unknown resource": ("seeds:", "resources: {cpu: 1}\nseeds:", ["'cpu'", "'cpus'"]),
    "more cores than there are": ("seeds:", "resources: {cpus: 4096}\nseeds:", ["grpo-seed0", "resources.cpus=4096"]),
    "no concurrency": ("seeds:", "concurrency: 0\nseeds:", ["concurrency", "from 1 on"]),
    "an unknown metric": ("seeds:", "stop: {reward/acuracy: 0.9}\nseeds:", ["'reward/acuracy'", "'reward/accuracy'"]),
    "no budget": ("seeds:", "budget: {hours: 0}\nseeds:", ["budget must be above 0"]),
    "a budget in minutes and seconds": ("seeds:", "budget: {hours: 1:30}\nseeds:", ["budget.hours", "1.5", "'1:30'"]),
    "a budget that never ends": ("seeds:", "budget: {hours: .nan}\nseeds:", ["budget.hours", "nan"]),
    "a stop that never comes": ("seeds:", "stop: {reward/accuracy: .inf}\nseeds:", ["reward/accuracy", "inf", "0.95"]),
    "a stop in words": ("seeds:", "stop: {reward/accuracy: < low}\nseeds:", ["'< low'", "e.g. < 0.01"]),
    "a stop of no metric": ("seeds:", "stop: {rollout/entropi: < 1}\nseeds:", ["'rollout/entropy'"]),
    "a seed with a colon": ("[0, 1]", "[1:30]", ["seeds must be a list of whole numbers", "'1:30'"]),
    "a seed with an underscore": ("[0, 1]", "[1_000]", ["seeds must be a list of whole numbers", "'1_000'"]),
    "a name that is an option": ("name: small", "name: --help", ["'--help' reads like an option"]),
    "a name that is a truth value": ("name: small", "name: true", ["name True is not a valid label"]),
    "a label as long as a page": ("raftpp: [", f"{'r' * 300}: [", ["has 300 characters", "at most 80"]),
    "a place to fill in": ("trainer.steps=4", "'model.base_seed=${seed}'", ["${...}", "model.base_seed=null"]),
    "an axis without values": ("seeds:", "axes: {rollout.n: 4}\nseeds:", ["axes.rollout.n must be a list"]),
    "an unknown axis": ("seeds:", "axes: {rolout.n: [4]}\nseeds:", ["rolout.n", "'rollout.n'"]),
}


@pytest.fixture
def sweep(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Callable[..., str]:
    """Calls `minrl sweep` on a text in an empty folder; returns what it printed on stderr, after exit code 2."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)

    def call(text: str, *options: str) -> str:
        Path("spec.yaml").write_text(text)
        monkeypatch.setattr(sys, "argv", ["minrl", "sweep", "spec.yaml", *options])
        with pytest.raises(SystemExit) as ended:
            minrl.main()
        assert ended.value.code == 2
        return capsys.readouterr().err

    return call


@pytest.mark.parametrize("fault", FAULTS)
def test_a_fault_is_one_clear_line_and_nothing_is_written(
    fault: str, sweep: Callable[..., str], tmp_path: Path
) -> None:
    good, bad, named = FAULTS[fault]
    assert good in GOOD
    error = sweep(GOOD.replace(good, bad))
    assert error.startswith("error: spec.yaml: ")
    assert error.count("\n") == 1
    assert all(name in error for name in named), error
    assert [path.name for path in tmp_path.iterdir()] == ["spec.yaml"]


@pytest.mark.long
def test_a_store_that_does_not_answer_is_one_line_and_nothing_is_written(
    sweep: Callable[..., str], tmp_path: Path
) -> None:
    error = sweep(GOOD, "--tracking-uri", "http://127.0.0.1:9")
    assert error.count("\n") == 1
    assert "http://127.0.0.1:9" in error
    assert "--offline" in error
    assert [path.name for path in tmp_path.iterdir()] == ["spec.yaml"]


def test_a_missing_file_suggests_the_nearest_built_in_sweep(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["minrl", "sweep", "quikstart"])
    with pytest.raises(SystemExit) as ended:
        minrl.main()
    assert ended.value.code == 2
    assert "did you mean 'quickstart'?" in capsys.readouterr().err


def test_the_file_without_a_fault_is_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("spec.yaml").write_text(GOOD)
    monkeypatch.setattr(sys, "argv", ["minrl", "sweep", "spec.yaml", "--dry-run"])
    with pytest.raises(SystemExit) as ended:
        minrl.main()
    assert ended.value.code == 0
    printed = capsys.readouterr().out
    assert "4 to run" in printed
    assert "algorithm.normalize" in printed
    assert [path.name for path in tmp_path.iterdir()] == ["spec.yaml"]


def test_each_invalid_file_has_exactly_one_fault(tmp_path: Path) -> None:
    """The same file with a right value in the fault's place is accepted: the fault is what was refused."""
    mended = {
        "clip bounds": GOOD.replace(
            "[algorithm=raftpp]", "[algorithm=raftpp, algorithm.clip_ratio_low=0.1, algorithm.clip_ratio_high=0.1]"
        ),
        "resources": GOOD + "resources: {cpus: 1}\n",
        "concurrency": GOOD + "concurrency: 1\n",
        "stop": GOOD + "stop: {reward/accuracy: 0.9}\n",
        "budget": GOOD + "budget: {hours: 1}\n",
        "axes": GOOD + "axes: {rollout.n: [4]}\n",
        "scale": GOOD + "scale: tiny\n",
    }
    for text in mended.values():
        path = tmp_path / "spec.yaml"
        path.write_text(text)
        assert len(expand_to_trials(load_spec(path))) == 4


def test_labels_and_seeds_are_not_read_as_yaml_1_1(tmp_path: Path) -> None:
    """In YAML 1.1 two of the labels are true, two false, two are one number, and the seed is 8."""
    path = tmp_path / "spec.yaml"
    presets = ("grpo", "raft", "raftpp", "rloo", "dpo", "reinforce")
    labels = ("yes", "no", "on", "off", "1", "0x1")
    variants = "".join(f"  {label}: [algorithm={name}]\n" for label, name in zip(labels, presets, strict=True))
    path.write_text(f"name: small\nvariants:\n{variants}seeds: [010]\n")
    spec = load_spec(path)
    assert (tuple(spec.variants), spec.seeds) == (labels, (10,))
    assert len({trial.directory for trial in expand_to_trials(spec)}) == 6


def test_an_axis_has_the_values_of_the_configuration_however_they_are_written(tmp_path: Path) -> None:
    path = tmp_path / "spec.yaml"
    written = ("1e-6", "1.0e-6", "'0.000001'")
    found = []
    for value in written:
        path.write_text(GOOD + f"axes: {{optim.lr_scale: [{value}, 3], algorithm.clip_ratio_c: [null]}}\n")
        found.append([trial.identity for trial in expand_to_trials(load_spec(path))])
    assert found[0] == found[1] == found[2]
    assert found[0][0].axes == {"optim.lr_scale": 1e-6, "algorithm.clip_ratio_c": None}
    assert found[0][0].run_name == "grpo-lr_scale=1e-06-clip_ratio_c=null-seed0"


def test_a_text_on_an_axis_stays_a_text(tmp_path: Path) -> None:
    path = tmp_path / "spec.yaml"
    odd = ["4", "a, b", "it's", "null", "back\\slash\\", "{x: 1}"]
    path.write_text(GOOD + yaml.safe_dump({"axes": {"task.params.note": odd}}))
    spec = load_spec(path)
    assert [compose([format_override("task.params.note", text)]).task.params["note"] for text in odd] == odd
    assert spec.axes == {"task.params.note": tuple(odd)}


ODD = ("1:30", "010", "1_000", "yes", "~", ".nan", "-.inf", "-1", "1e-6", "1e400", "''", "'a, b'", "[1]", "{a: 1}")
ODD += ("2020-01-01", "0x1f", "true", "'${seed}'", "*x", "!!python/name:os.system", "é", "x" * 300, "1" * 5000, '"\\0"')
PLACES = (
    *("name: %s", "scale: %s", "seeds: [%s]", "seeds: %s", "concurrency: %s", "budget: {hours: %s}", "budget: %s"),
    *("resources: {cpus: %s}", "stop: {%s: 1}", "stop: {reward/accuracy: %s}", "overrides: [%s]", "variants: {%s: []}"),
    *("axes: {rollout.n: [%s]}", "axes: {optim.lr_scale: [%s]}", "axes: {algorithm.clip_ratio_c: [%s]}"),
    *("priority: [%s]", "price: %s", "notify: %s"),
    *("axes: {task.params.note: [%s]}", "axes: {algorithm: [%s]}", "axes: {%s: [1]}", "axes: {trainer.steps: %s}"),
)


@pytest.mark.parametrize("place", PLACES)
def test_any_file_content_is_planned_or_rejected_in_one_line(place: str, tmp_path: Path) -> None:
    path = tmp_path / "spec.yaml"
    refused = []
    for value in ODD:
        lines = {"name": "name: s", "variants": "variants: {grpo: [algorithm=grpo]}", "seeds": "seeds: [0]"}
        path.write_text("\n".join((lines | {place.partition(":")[0]: place % value}).values()))
        try:
            planned = build_plan_entries(expand_to_trials(load_spec(path)))
        except ConfigError as error:
            refused.append(str(error))
        else:
            assert json.loads(json.dumps(planned, allow_nan=False)) == planned, value[:80]
    assert not [text for text in refused if "\n" in text]


def test_trials_come_seed_by_seed_and_axes_are_crossed(tmp_path: Path) -> None:
    path = tmp_path / "spec.yaml"
    path.write_text(
        GOOD
        + "axes: {rollout.n: [4, 8]}\nstop: {reward/accuracy: 0.9, rollout/entropy: < 0.01}\nresources: {cpus: 2}\n"
    )
    trials = expand_to_trials(load_spec(path))
    assert [trial.identity.run_name for trial in trials[:5]] == [
        "grpo-n=4-seed0",
        "grpo-n=8-seed0",
        "raftpp-n=4-seed0",
        "raftpp-n=8-seed0",
        "grpo-n=4-seed1",
    ]
    assert trials[1].config.rollout.n == 8
    assert trials[1].identity.axes == {"rollout.n": 8}
    assert trials[4].config.seed == 1
    assert trials[0].config.trainer.stop_at == {"reward/accuracy": 0.9}
    assert trials[0].config.trainer.stop_below == {"rollout/entropy": 0.01}
    assert trials[0].config.resources.cpus == 2.0
    assert trials[0].directory == f"grpo-n=4-seed0-{trials[0].identity.trial_id[:8]}"


def test_differing_settings_ignore_seeds(tmp_path: Path) -> None:
    path = tmp_path / "spec.yaml"
    path.write_text(GOOD)
    told = find_differing_settings(expand_to_trials(load_spec(path)))
    assert set(told) == {"grpo", "raftpp"}
    assert told["grpo"] == {
        "algorithm.baseline": "group_mean",
        "algorithm.normalize": "group_std",
        "algorithm.sign": "both",
    }


@pytest.mark.parametrize(("text", "seeds"), [("5", (5,)), ("5,7", (5, 7)), ("5-9", (5, 6, 7, 8, 9)), ("1-2,2", (1, 2))])
def test_seeds_are_read_as_on_a_command_line(text: str, seeds: tuple[int, ...]) -> None:
    assert parse_seeds(text) == seeds


@pytest.mark.parametrize("text", ["", "a", "9-5", "-1", "1;2"])
def test_an_invalid_seed_list_is_rejected(text: str) -> None:
    with pytest.raises(ConfigError, match="not a list of seeds"):
        parse_seeds(text)


def test_each_option_of_a_sweep_has_its_own_value(write_spec) -> None:
    spec = load_spec(write_spec(budget="2 h", grace="90 s", retries=5, concurrency=3, priority=["raft"]))
    assert (spec.budget_s, spec.grace_s, spec.retries, spec.concurrency) == (7200, 90, 5, 3)
    assert list(spec.priority) == ["raft"]


def test_a_variants_value_wins_over_the_common_one(write_spec) -> None:
    spec = load_spec(write_spec(overrides=["rollout.n=6"], variants={"common": [], "own": ["rollout.n=8"]}))
    sizes = {trial.identity.variant: trial.config.rollout.n for trial in expand_to_trials(spec)}
    assert sizes == {"common": 6, "own": 8}


def test_what_the_presets_advise_for_a_sweep_file_is_valid(tmp_path: Path) -> None:
    texts = [path.read_text() for path in PRESETS_DIR.glob("*/*.yaml")]
    advice = [line for text in texts for line in re.findall(r"add `([^`]+)` to the sweep file", text)]
    assert advice
    for line in advice:
        (tmp_path / "small.yaml").write_text(f"{GOOD}{line}\n")
        assert load_spec(tmp_path / "small.yaml").resources
