"""Study files give the values that were written, by hand-calculated means, or an error that names the cause."""

import json
import random
from pathlib import Path

import jsonschema
import pytest
import yaml

import minrl
from minrl.analysis.imports.formats.opener import FileOpener
from minrl.analysis.imports.study_file.description import (
    KEYS,
    build_study_file_schema,
    load_study_files,
    parse_study_file,
)
from minrl.analysis.imports.study_file.study import read_described_study
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.read_options import ReadOptions
from minrl.analysis.runs.source import imported_archive_path
from minrl.core.errors import ConfigError
from minrl.sweeps.file import schema as spec_schema
from minrl.sweeps.file.spec import find_sweep_file, list_built_in_sweeps

DOCS = Path(__file__).parents[4] / "docs" / "reference"


def folder(root, description, files):
    for name, content in {"study.yaml": description, **files}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return root


def values(root, **options):
    rows = minrl.open_study(root, root / "runs", **options).metrics
    return {(it.point, it.seed, it.key, it.step): round(it.value, 9) for it in rows.itertuples()}


ACCURACY = "val/all/average_at_1"
LAYOUTS = {
    "filters and a template": (
        'files: a.csv\nwhere: {lang: en}\nexclude: {arm: "debug*"}\n'
        'variant: "{arm}_{lr}"\nmetrics: {accuracy: acc / 100}',
        {"a.csv": "arm,lr,lang,Seed,acc\na,1.10,en,3,50\na,1.10,de,3,10\ndebug1,1,en,3,x\nb,1.1,en,3,25\n"},
        {("a_1.10", 3, ACCURACY, 1): 0.5, ("b_1.1", 3, ACCURACY, 1): 0.25},
    ),
    "keys as steps": (
        'files: "eval_{variant}.json"\nrows: "{step}"\nmetrics: {em: scores.em}',
        {"eval_a.json": {"model": "x", "10": {"scores": {"em": 2}}, "20": {"scores": {"em": 3}}}},
        {("a", 0, "em", 10): 2, ("a", 0, "em", 20): 3},
    ),
    "problems in a list, and a field of the file": (
        'files: "{variant}.json"\nrows: results[]\nwhere: {task: null}\nproblem: i\nmetrics: {accuracy: right / k}',
        {
            "a.json": {"k": 4, "results": [{"i": 0, "right": 1}, {"i": 1, "right": 4}]},
            "b.json": {"k": 4, "task": "other", "results": [{"i": 0, "right": 0}]},
        },
        {("a", 0, ACCURACY, 1): 0.625},
    ),
    "responses count for their problem": (
        "files: a.jsonl\nresponse: row\nmetrics: {accuracy: ok}",
        {
            "a.jsonl": '{"variant":"a","problem":"p","ok":[true,true,false,false]}\n'
            '{"variant":"a","problem":"q","ok":[1]}'
        },
        {("a", 0, ACCURACY, 1): 0.75},
    ),
    "a long table": (
        "files: a.csv\nmetrics:\n  x: {from: v, where: {m: x}}\n  y: {from: v, where: {m: y}, unit: percent}",
        {"a.csv": "variant;m;v\na;x;1,5\na;y;20%\na;z;text\n"},
        {("a", 0, "x", 1): 1.5, ("a", 0, "y", 1): 0.2},
    ),
    "a column for each run": (
        'files: a.csv\ncolumns: "{variant}-s{seed}"\nrename: {step: {final: 9}}\nmetrics: {x: value}',
        {"a.csv": "step,a-s0,a-s1\n1,1,2\nfinal,3,4\n"},
        {("a", 0, "x", 1): 1, ("a", 1, "x", 1): 2, ("a", 0, "x", 9): 3, ("a", 1, "x", 9): 4},
    ),
    "lines, and a resumed run": (
        'files: "*/{variant}.log"\nlines: "step {step} * acc={x}"\nrepeats: last\nuntil: 2\nmetrics: [x]',
        {"logs/a.log": "start\nstep 1 | acc=1\nstep 2 | acc=9, t=1\nstep 2 | val_acc=7 acc=2\nstep 3 | acc=3\n"},
        {("a", 0, "x", 1): 1, ("a", 0, "x", 2): 2},
    ),
    "splits and conditions": (
        'files: a.csv\nparse: {run: "{variant}-{k}shot"}\ncondition: k\nsplit: on\nheld_out: dev\nmetrics: x',
        {"a.csv": "run,on,x\na-0shot,dev,1\na-5shot,dev,2\na-0shot,fit,3\n"},
        {("a", 0, "k=0/x", 1): 1, ("a", 0, "k=5/x", 1): 2, ("a", 0, "fit/x", 1): 3},
    ),
    "a trainer's log with a final result": (
        'sources:\n- {files: "{variant}.csv", metrics: x}\n'
        '- {files: "out/{variant}", format: trainer_state, metrics: "*"}',
        {"a.csv": "x\n5\n", "out/a/checkpoint-4/trainer_state.json": {"log_history": [{"step": 4, "y": 1}]}},
        {("a", 0, "x", 4): 5, ("a", 0, "y", 4): 1},
    ),
    "names that fit no pattern": (
        "files: '*.csv'\nmetrics: x\nassign:\n- {file: a.csv, set: {variant: a, seed: 4}}\n"
        "- {file: b.csv, where: {run: '7'}, set: {variant: b}}\n- {where: {run: null}, set: {seed: 5}}",
        {"a.csv": "run,x\n7,1\n,2\n", "b.csv": "run,seed,x\n7,4,3\n"},
        {("a", 4, "x", 1): 1, ("a", 5, "x", 1): 2, ("b", 4, "x", 1): 3},
    ),
    "all metrics, except settings and other rows": (
        'files: "{variant}.csv"\nwhere: {lang: en}\nsettings: lr\nmetrics: auto',
        {"a.csv": "step,lang,lr,x,y\n1,en,3,1,\n1,de,3,9,9\nfinal,en,3,2,5\n"},
        {("a", 0, "x", 1): 1, ("a", 0, "x", 2): 2, ("a", 0, "y", 1): 5},
    ),
    "one of several tables": (
        "files: r.md\ntables: 2\npivot: {m: v}\nmetrics: auto",
        {"r.md": "|variant|x|\n|-|-|\n|a|9|\n\n|variant|m|v|\n|-|-|-|\n|a|x|1|\n|a|y|2|\n"},
        {("a", 0, "x", 1): 1, ("a", 0, "y", 1): 2},
    ),
    "the untrained model applies to every seed": (
        "files: a.csv\nuntrained: mean\nmetrics: x",
        {"a.csv": "variant,seed,x\nmean,,1\nbase,1,2\nbase,2,3\n"},
        {("mean", 1, "x", 1): 1, ("mean", 2, "x", 1): 1, ("base", 1, "x", 1): 2, ("base", 2, "x", 1): 3},
    ),
}


@pytest.mark.parametrize("name", LAYOUTS)
def test_layouts(tmp_path, name):
    description, files, expected = LAYOUTS[name]
    jsonschema.validate(json.loads(json.dumps(yaml.safe_load(description))), build_study_file_schema())
    assert values(folder(tmp_path, description, files)) == expected


TABLE = "variant,seed,size,x\na,0,small,1\na,0,large,2\nb,0,small,3\nb,0,large,oops\n"


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ("exclude: {x: oops}", r"row 2.*row 3.*size \('small' and 'large'\)"),
        ("axis: size", "row 5.*'oops'"),
        ("where: {size: smal}", "'smal'.*small, large"),
        ("where: {sise: small}", "'sise'.*size"),
        ("wher: {size: small}", "'wher'.*where"),
        ("variant: {size}", "quotes"),
        ("seed: size", "'small'.*whole number"),
        ("where: {size: small}\nbaseline: c", "baseline.*'c'"),
        ('parse: {size: "s{rest}"}', "'large'"),
        ("split: size", "held_out"),
        ("format: csvv", "csvv"),
        ("settings: size", "settings needs `metrics: auto`"),
        ("tables: other", "tables.*other"),
        ("where: {size: small}\ndisplay_names: {variants: {c: C}}", "unknown variant 'c'"),
    ],
)
def test_errors_name_their_cause(tmp_path, lines, cause):
    with pytest.raises(ConfigError, match=f"study.yaml.*{cause}"):
        values(folder(tmp_path, f"files: a.csv\nmetrics: x\n{lines}", {"a.csv": TABLE}))


@pytest.mark.parametrize(
    ("lines", "cause"),
    [("", "row 3 has a second result"), ("sources: [{axis: size}, {metrics: x}]", "auto in all sources, or in none")],
)
def test_errors_with_all_metrics(tmp_path, lines, cause):
    with pytest.raises(ConfigError, match=cause):
        values(folder(tmp_path, f"files: a.csv\nmetrics: auto\n{lines}", {"a.csv": TABLE}))


def test_a_study_file_cannot_name_a_server(tmp_path):
    with pytest.raises(ConfigError, match="matches no file"):
        values(folder(tmp_path, "files: wandb:team/project\nformat: wandb\nmetrics: auto", {}))


def test_display_names_stay_with_an_imported_study(tmp_path):
    text = "files: a.csv\nmetrics: x\ndisplay_names: {variants: {new: Our method}}"
    root = folder(tmp_path / "files", text, {"a.csv": scores((3.1, 3.9, 6))})
    minrl.import_runs(root, "kept", tmp_path / "runs")
    (stored,) = read_archive(imported_archive_path(tmp_path / "runs", "kept"))
    assert stored.display_names.name_variants(["old", "new"]) == ["old", "Our method"]


def test_an_accuracy_in_percent_needs_its_unit(tmp_path):
    with pytest.raises(ConfigError, match="unit: percent"):
        values(folder(tmp_path, "files: a.csv\nmetrics: accuracy", {"a.csv": "variant,accuracy\na,52\n"}))


def test_until_rejects_the_final_result_of_a_longer_run(tmp_path):
    text = "until: 1\nsources: [{files: a.csv, metrics: x}, {files: b.csv, metrics: y}]"
    with pytest.raises(ConfigError, match="until: y"):
        values(folder(tmp_path, text, {"a.csv": "variant,step,x\na,1,1\na,2,2\n", "b.csv": "variant,y\na,3\n"}))


def test_the_status_of_the_last_step_counts(tmp_path):
    ends = [
        (name, seed, "failed" if name == "new" and seed else "done") for name in ("old", "new") for seed in range(3)
    ]
    rows = [
        f"{name},{seed},{step},0.5{seed},{it}" for name, seed, end in ends for step, it in ((2, end), (1, "running"))
    ]
    root = folder(
        tmp_path, "files: a.csv\nmetrics: accuracy", {"a.csv": "\n".join(["variant,seed,step,accuracy,status", *rows])}
    )
    assert minrl.open_study(root, root / "runs").require("accuracy >= -0.1", against="old").exit_code == 3


def test_links_to_other_folders_are_followed_once(tmp_path):
    folder(tmp_path / "elsewhere", "", {"a.csv": "x\n2\n"})
    root = folder(tmp_path / "files", 'files: "{variant}/a.csv"\nmetrics: x', {"a/a.csv": "x\n1\n"})
    for name, target in (("b", tmp_path / "elsewhere"), ("latest", root / "a"), ("up", tmp_path)):
        (root / name).symlink_to(target)
    assert values(root) == {("a", 0, "x", 1): 1, ("b", 0, "x", 1): 2}


def test_options_replace_keys(tmp_path):
    root = folder(tmp_path, "files: a.csv\nwhere: {variant: a}\nvariant: variant\nmetrics: x", {"a.csv": TABLE})
    assert values(root, variant="size") == {("small", 0, "x", 1): 1, ("large", 0, "x", 1): 2}


def test_another_programs_study_yaml_is_rejected_unless_the_data_are_named(tmp_path):
    root = folder(tmp_path, "name: mine\nlr: 1", {"a.csv": "variant,reward\na,1\nb,2\n"})
    with pytest.raises(ConfigError, match=r"study\.yaml.*'name'"):
        values(root)
    assert sorted(minrl.open_study(root / "a.csv", root / "runs").metrics["value"]) == [1, 2]


def scores(new, more=""):
    rows = [
        f"{name},{seed},{value}" for name, own in (("old", (5, 6, 8)), ("new", new)) for seed, value in enumerate(own)
    ]
    return f"variant,seed,x{more}\n" + "\n".join(rows)


def test_direction_baseline_and_description_are_kept(tmp_path):
    text = "files: a.csv\nmetrics: {time_accuracy: {from: x, unit: s, better: lower}}\nbaseline: old"
    root = folder(tmp_path / "files", text, {"a.csv": scores((3.1, 3.9, 6))})
    study = minrl.open_study(root, tmp_path / "runs")
    study.export(tmp_path / "a.zip")
    study.save_baseline(tmp_path / "main.json", "old")
    kept = [minrl.import_runs(root, "kept", tmp_path / "runs"), minrl.open_study(tmp_path / "a.zip", tmp_path / "runs")]
    for each in (study, *kept):
        assert each.table().brief.answer.startswith("new is better than old by 2.00")
        assert each.require("time_accuracy <= 0", against="old").record["study_files"] == [yaml.safe_load(text)]
    assert json.loads((tmp_path / "main.json").read_text())["study_files"] == [yaml.safe_load(text)]


@pytest.mark.parametrize(("column", "old", "new"), [("status", "done", "crashed"), ("n_problems", 200, 30)])
def test_columns_that_are_not_named_still_stop_the_gate(tmp_path, column, old, new):
    lines = scores((5.1, 6, 8.1), f",{column}").splitlines()
    table = "\n".join([lines[0], *(f"{it},{new if it.startswith('new') else old}" for it in lines[1:])])
    root = folder(tmp_path, "files: a.csv\nmetrics: {accuracy: x / 10}", {"a.csv": table})
    assert minrl.open_study(root, root / "runs").require("accuracy >= -0.1", against="old").exit_code == 3


def test_results_that_are_not_named_prevent_no_test(tmp_path):
    lines = scores((6.1, 7, 9.1), ",eval_loss,strict_accuracy,checkpoint").splitlines()
    rows = [f"{it},0.{len(it)},{int(it[0] == 'n')},out/{it[:3]}{it[4]}" for it in lines[1:]]
    root = folder(tmp_path, "files: a.csv\nmetrics: {accuracy: x / 10}", {"a.csv": "\n".join([lines[0], *rows])})
    assert minrl.open_study(root, root / "runs").compare("new", "old").is_tested


NAMES = ("mean", "sum", "base", "Overall", "final", "seed3", "train", "step_100", "gsm8k", "loss", "5shot", "a b")
METRICS = ("accuracy", "loss", "time", "count", "seed_score", "best", "n", "score", "x")


def random_study(root, seed, names, metric, order):
    """Three variants with three seeds, whose rows are spread over three files. Returns the number of rows."""
    rng = random.Random(seed)
    rows = [
        f"{name},{run},{step},{language},{'' if language == 'de' and rng.random() < 0.3 else rng.uniform(0.4, 0.6)}"
        for name in names
        for run in range(3)
        for step in (0, 10, 20, 30)
        for language in ("en", "de")
    ]
    random.Random(order).shuffle(rows)
    files = {f"{at}.csv": "\n".join(["variant,seed,step,language,v", *rows[at::3]]) for at in range(3)}
    text = 'files: "*.csv"\nwhere: {language: en}\nuntil: 20\n'
    text += f"metrics: {{{metric}: {{from: v, unit: share, better: higher}}}}"
    folder(root, text, files)
    return len(rows)


@pytest.mark.parametrize("seed", range(9))
def test_names_and_order_change_no_number_and_rows_add_up(tmp_path, seed):
    found = []
    for at, (names, metric) in enumerate([("abc", "y"), (random.Random(seed).sample(NAMES, 3), METRICS[seed])]):
        count = random_study(root := tmp_path / str(at), seed, names, metric, order=at)
        ledger = read_described_study(load_study_files([root / "study.yaml"], ReadOptions()), "s", FileOpener())[
            1
        ].counts
        assert (ledger.rows, ledger.used, ledger.excluded) == (count, 27, {"where: language": 36, "until": 9})
        table = minrl.open_study(root, tmp_path / "runs").table(names[0]).frame.set_index("of")
        found.append(table.loc[[*names[1:]], ["effect", "low", "high", "p"]].to_numpy())
    assert found[1] == pytest.approx(found[0])


def test_the_examples_in_the_docs_are_valid():
    pages = [(DOCS / name).read_text() for name in ("import.md", "study_file.md")]
    examples = [block.partition("```")[0] for page in pages for block in page.split("```yaml\n")[1:]]
    assert len(examples) >= 5
    for each in examples:
        jsonschema.validate(yaml.safe_load(each), build_study_file_schema())
        assert parse_study_file(yaml.safe_load(each), Path("study.yaml")).sources


def test_the_schemas_accept_examples_and_reject_typos():
    for name, key in KEYS.items():
        jsonschema.validate(
            {"files": "a", "metrics": "x", name: yaml.safe_load(key.example)}, build_study_file_schema()
        )
    for name in list_built_in_sweeps():
        jsonschema.validate(
            content := yaml.safe_load(find_sweep_file(name).read_text()), spec_schema.build_sweep_schema()
        )
    for typo, rules in (
        ({"files": "a", "metric": "x"}, build_study_file_schema()),
        (content | {"seed": 1}, spec_schema.build_sweep_schema()),
    ):
        with pytest.raises(jsonschema.ValidationError):
            jsonschema.validate(typo, rules)
