"""A project as researchers have it, whose variants are all equal: a package in src/, a config file, data and notes.

A score follows from the seed and from the values in `INPUTS`. Each trial notes the values that it has read in
used.jsonl, which minrl knows nothing about. The project has minrl's trainer with cheap steps, or a custom trainer.
"""

import json
import subprocess
import sys

import yaml

from minrl.records.directory import MetricLine
from minrl.records.reevaluation import choose_result_folder, write_final_metrics
from minrl.sweeps.planning.ledger import read_ledger
from minrl.trainer.evaluation.size import EvaluationSize
from tests.sweeps.changing.cheap_trainer import Study, compute_accuracy

PACKAGE, CONFIG, DATA, UNUSED = "src/mylab/marking.py", "conf/marking.yaml", "data/extra.jsonl", "src/mylab/plots.py"
MAIN = {False: "ideas.py", True: "train.py"}  # by whether the project has a custom trainer
READ_INPUTS = f"""
    from mylab import marking, plots
    with open("{CONFIG}") as config, open("{DATA}") as data:
        used = [LEVEL, marking.POINTS, int(config.read().split()[1]), json.loads(data.readline())["bonus"]]
"""
IDEAS = f"""import json
LEVEL = VALUE

def idea(step):{READ_INPUTS}    return tuple(used)
"""
TRAIN = f"""import json, os, random, sys
LEVEL = VALUE

def train(folder, seed):
    sys.path.append("src"){READ_INPUTS}    with open(folder + "/../used.jsonl", "w") as file:
        print(json.dumps(used), file=file)
    if os.path.exists("../edit.json"):  # the user saves a file while this trial runs
        with open("/proc/self/cwd/../edit.json") as file:
            name, text = json.load(file)
        os.remove("../edit.json")
        with open("/proc/self/cwd/" + name, "w") as file:  # so that it does not count as an output of the trial
            file.write(text)
    os.makedirs("outputs", exist_ok=True)
    for name in ("last_run.json", "generated.yaml", "train.log", f"outputs/{{seed}}.json"):
        with open(name, "w") as file:
            json.dump([folder, used], file)
    with open(folder + "/log.jsonl", "w") as log:
        for step in (1, 2):
            print(json.dumps({{"step": step, "accuracy": random.Random(repr([used, seed, step])).random()}}), file=log)

train(*sys.argv[1:3])
"""


class Project(Study):
    def __init__(self, folder, monkeypatch, has_custom_trainer, has_git=True):
        super().__init__(folder / "project", monkeypatch)
        self.environment |= {"XDG_CACHE_HOME": str(folder / "cache"), "PYTHONDONTWRITEBYTECODE": "1"}
        self.has_custom_trainer, self.has_git = has_custom_trainer, has_git
        monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", self._evaluate_again)
        self.name, self.variants, self.arguments = "week", ["a", "b"], ""
        self.task = {"task.params.train_problems": 64, "task.params.heldout_problems": 32}
        self.main = MAIN[has_custom_trainer]
        self.inputs = (self.main, PACKAGE, CONFIG, DATA)
        for name in (*self.inputs, UNUSED, "src/mylab/__init__.py", "notes.md", "explore.ipynb"):
            self.write(name, 0)
        if has_git:
            self.git("init", "--initial-branch=main")
            self.commit()

    def format_file(self, name, value):
        texts = {
            self.main: (TRAIN if self.has_custom_trainer else IDEAS).replace("VALUE", str(value)),
            CONFIG: f"weight: {value}\n",
            DATA: f'{{"bonus": {value}}}\n',
        }
        return texts.get(name, f"POINTS = {value}\n")

    def write(self, name, value):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(self.format_file(name, value))

    def append(self, name, text):
        with open(self.folder / name, "a") as file:
            file.write(text)

    def write_during_next_trial(self, name, value):
        if self.has_custom_trainer:
            (self.folder.parent / "edit.json").write_text(json.dumps([name, self.format_file(name, value)]))
        else:
            self.once(lambda: self.write(name, value))

    def git(self, *arguments):
        user = ("-c", "user.name=user", "-c", "user.email=user@example.org")
        subprocess.run(["git", *user, *arguments], cwd=self.folder, check=True, capture_output=True)

    def commit(self):
        """Commits the user's files. The trainer's outputs and the runs are neither tracked nor ignored."""
        self.git("add", "src", "conf", "data", self.main, "notes.md", "explore.ipynb")
        self.git("commit", "--allow-empty", "--message=Edit")

    def save(self):
        content = {"name": self.name, "seeds": self.seeds}
        if self.has_custom_trainer:
            content["variants"] = {label: {"label": label} for label in self.variants}
            command = f"{sys.executable} -S train.py {{dir}} {{seed}} {{label}}{self.arguments}"
            content |= {"command": command, "metrics": "jsonl"}
        else:
            settings = self.task | self.settings | {"algorithm.step": "ideas:idea", "evaluation.final_k": 4}
            content["overrides"] = [f"{key}={value}" for key, value in settings.items()]
            content["variants"] = {label: [f"algorithm.clip_ratio_high=0.{ord(label)}"] for label in self.variants}
        (self.folder / "week.yaml").write_text(yaml.safe_dump(content))

    def submit(self, *options, codes=(0,)):
        return super().submit("--allow-command", *options, codes=codes)

    def compare(self, *sources):
        """The comparisons with the variant a, in the planned evaluation and in training."""
        printed = self.minrl("compare", *(sources or [self.name]), "--against", "a", "--json", "--no-png")
        return [entry for entry in json.loads(printed)["comparisons"] if entry["evaluation"] is None]

    def list_lines(self, *sources):
        """The notes on origins, and the reasons for which an origin prevents a verdict on accuracy."""
        return sorted({line for comparison in self.compare(*sources) for line in self.select_lines(comparison)})

    @staticmethod
    def select_lines(comparison):
        notes = zip(comparison["notes"], comparison["note_kinds"], strict=True)
        lines = [note for note, kind in notes if kind["kind"] == "other_origin"]
        return [*lines, *filter(None, [Project.find_origin_failure(comparison)])]

    @staticmethod
    def find_origin_failure(comparison):
        """Why the condition "same origin" fails, without the remedy; None if it does not."""
        failed = {entry["name"]: entry["reason"] for entry in comparison["conditions"] if entry["state"] == "fails"}
        return failed["same origin"].partition(": run the sweep")[0] if "same origin" in failed else None

    def rows(self):
        return read_ledger(self.folder / "runs" / self.name)

    def count_trainings(self):
        return len({file.stat().st_ino for file in self.folder.glob("runs/*/*/used.jsonl")})

    def read_used_values(self, row):
        """For each of `inputs`, the values that a trial has read in its steps."""
        steps = map(json.loads, (row.path / "used.jsonl").read_text().splitlines())
        return dict(zip(self.inputs, zip(*steps, strict=True), strict=True))

    def take_step(self, config, path, step):
        value = super().take_step(config, path, step)
        earlier = (path / "used.jsonl").read_text().splitlines()[: step - 1] if step > 1 else []
        (path / "used.jsonl").write_text("\n".join([*earlier, json.dumps(value)]))
        return value

    def evaluate(self, record, size, folder=None):
        """A score that depends on all steps, and on the settings of the evaluation."""
        steps = record.config().trainer.steps
        score = compute_accuracy(
            [(record.path / "used.jsonl").read_text(), record.identity().seed, size.to_dict()["overrides"]]
        )
        (record.path / "policy").mkdir(exist_ok=True)
        metrics = {"final/all/average_at_4": score, "final/all/problems": 32.0}
        write_final_metrics(folder or record, MetricLine(steps, 0, metrics), size.to_dict())

    def reevaluate(self, temperature):
        self.minrl("reevaluate", self.name, "--k", "4", f"evaluation.temperature={temperature}", "--offline")

    def _evaluate_again(self, record, named, *_):
        size = EvaluationSize(4, request=named.describe_request())
        self.evaluate(record, size, choose_result_folder(record, named.name, named.key))

    def _train(self, *arguments, **options):
        """The package is on the path as after `pip install -e`, and each trial has a new process."""
        sys.path.append(str(self.folder / "src"))
        for module in [name for name in sys.modules if name.startswith("mylab")]:
            del sys.modules[module]
        yield from super()._train(*arguments, **options)
