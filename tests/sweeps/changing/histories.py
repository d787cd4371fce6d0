"""A project whose right scores can be worked out from its files, and a user who edits it at random.

A score follows from the seed and from all that a trial reads: a shared setting, the variant's parameter, the variant's
function, an imported module, a data file that git ignores, a variable, and a setting in `.env`. A custom trainer also
has a grader. `ProjectState` is the model of these files.
"""

import itertools
import json
import random
import subprocess
import sys
from contextlib import suppress
from copy import copy
from dataclasses import dataclass, replace

import numpy as np
import yaml

from minrl.analysis.statistics.race import run_race
from minrl.records.directory import MetricLine
from minrl.records.reevaluation import write_final_metrics
from minrl.trainer.custom_code import file_reads
from minrl.trainer.custom_code.loading import import_custom_object
from tests.sweeps.changing.cheap_trainer import Killed, Study
from tests.sweeps.changing.ways_to_start import WAYS_TO_START, by_sweep, train

# Names that look like those of secrets, outputs, notes, standard modules, or each other.
PARAMETERS = ("token_mask", "pass_rate", "dataset_key", "secret_word", "mode")
VALUES = ("high-entropy", "low-entropy", "Qwen/Qwen2.5-0.5B", "0.25-0.75", "x7Kp29fQ81Zq", "größer als")
DATA_FOLDERS = ("data", "outputs", "my data", ".hidden", "logs")
DATA_FILES = ("test.csv", "levels.log", "notes.md", "results")
NOTES = ("notes.json", "todo.yaml", "ideas.md", "plot.py", "paper/scores.csv")
UNREAD = "plot.py\npaper/\n"
VARIABLE = "STUDY_BONUS"
LABELS = ("a", "up", "token", "no_kl", "v1.5")
SEARCHES = ((2, 4), (4, 8), ())
MODULE, HELPER, FUNCTIONS = "up.py", "marking.py", ("up", "other")

FUNCTION = """
def {function}(step, {parameter}="", folder="", api_key=""):
    path = os.path.join(folder, {file!r})
    if os.path.isdir("prepared"):
        if not os.path.exists("prepared/{function}.bin"):
            with open(path) as data, open("prepared/{function}.bin", "w") as cache:
                cache.write(data.read())
        path = "prepared/{function}.bin"
    with open(path) as data, open(".env") as settings:
        outside = [int(os.environ["STUDY_BONUS"]), int(settings.readline().partition("=")[2])]
        return ["{function}", {level}, {parameter}, marking.POINTS, int(data.read()), *outside]
"""
GRADE = """import json, sys
from rules import OFFSET
score = json.load(open(sys.argv[1] + "/model.pt"))
json.dump({"accuracy": score + OFFSET / 100}, open(sys.argv[2] + "/scores.json", "w"))
"""
MAIN = """
if __name__ == "__main__":
    import json, random, sys

    trial, seed, rate, function, value, folder = sys.argv[1:7]
    used = [*{"up": up, "other": other}[function](None, value, folder), int(rate), int(seed)]
    with open(os.path.join(trial, "..", "used.json"), "w") as file:
        json.dump(used, file)
    with open("last_run.json", "w") as file:
        json.dump(trial, file)
    score = random.Random(repr(used)).uniform(0.5, 0.55)
    with open(os.path.join(trial, "model.pt"), "w") as file:
        json.dump(score, file)
    with open(os.path.join(trial, "log.jsonl"), "w") as log:
        for step in (1, 2):
            print(json.dumps({"step": step, "accuracy": score}), file=log)
"""


@dataclass(frozen=True)
class ProjectState:
    """variants: (label, function, value) of each. levels: a constant in each of `FUNCTIONS`.

    search: two rates that replace `rate`, of which the second is twice the first. One more may enter at each end.
    """

    variants: tuple[tuple[str, str, str], ...] = (("a", "up", VALUES[0]), ("no_kl", "other", VALUES[0]))
    seeds: tuple[int, ...] = (0, 1)
    rate: int = 1
    search: tuple[int, ...] = ()
    levels: tuple[int, int] = (0, 0)
    points: int = 0
    data: int = 0
    bonus: int = 0
    shift: int = 0
    offset: int | None = None  # of the grader; None without one
    api_key: str = "first-invented-key"
    comment: int = 0

    def list_used(self):
        """What each trial that a fresh sweep may need reads, by label, seed and rate."""
        levels = dict(zip(FUNCTIONS, self.levels, strict=True))
        outside = self.bonus, self.shift
        return {
            (label, seed, rate): [function, levels[function], value, self.points, self.data, *outside, rate, seed]
            for label, function, value in self.variants
            for seed in self.seeds
            for rate in self.rates
        }

    def list_scores(self):
        return {trial: compute_score(used) + (self.offset or 0) / 100 for trial, used in self.list_used().items()}

    @property
    def rates(self):
        return [self.search[0] // 2, *self.search, self.search[1] * 2] if self.search else [self.rate]

    def list_needed(self):
        """The keys of `list_used` that the result of a fresh sweep has."""
        used = self.list_used()
        if not self.search:
            return set(used)
        needed = set()
        for label, _, _ in self.variants:
            scores = [[compute_score(used[label, seed, rate]) for seed in self.seeds] for rate in self.rates]
            race = run_race(np.array(scores), listed=[1, 2], neighbours=[[1], [0, 2], [1, 3], [2]])
            for row, num_seeds in race.num_seeds.items():
                needed |= {(label, seed, self.rates[row]) for seed in self.seeds[:num_seeds]}
        return needed


def compute_score(used):
    return random.Random(repr(used)).uniform(0.5, 0.55)


class EditedProject(Study):
    """The files of `state`. With minrl's trainer, only Ray and the learning are replaced."""

    def __init__(self, folder, monkeypatch, has_custom_trainer, choose):
        super().__init__(folder / "project", monkeypatch)
        self.environment |= {"XDG_CACHE_HOME": str(folder / "cache"), "PYTHONDONTWRITEBYTECODE": "1"}
        monkeypatch.setattr("minrl.sweeps.trainers.custom.run.POLL_S", 0.02)
        self.has_custom_trainer, self.state, self.name = has_custom_trainer, ProjectState(), "week"
        self.parameter, self.data_folder, self.data_file = choose(PARAMETERS), choose(DATA_FOLDERS), choose(DATA_FILES)
        self.folder.mkdir(parents=True)
        self.save()
        if choose([True, True, False]):
            self.write(".gitignore", f"{self.data_folder}/\nruns/\nfresh/\n")
            user = "-c", "user.name=user", "-c", "user.email=user@example.org"
            for arguments in (["init"], ["add", "."], [*user, "commit", "--message=Start"]):
                subprocess.run(["git", *arguments], cwd=self.folder, check=True, capture_output=True)

    def write(self, name, text):
        """Leaves a file with this text alone, as an editor does."""
        file = self.folder / name
        if not file.exists() or file.read_text() != text:
            file.parent.mkdir(exist_ok=True)
            file.write_text(text)

    def save(self):
        state = self.state
        functions = [
            FUNCTION.format(function=function, level=level, parameter=self.parameter, file=self.data_file)
            for function, level in zip(FUNCTIONS, state.levels, strict=True)
        ]
        main = MAIN if self.has_custom_trainer else ""
        self.write(MODULE, "\n".join([f"import os  # {state.comment}", "import marking", *functions, main]))
        self.write(HELPER, f"POINTS = {state.points}\n")
        self.write(f"{self.data_folder}/{self.data_file}", f"{state.data}\n")
        self.write(".env", f"SHIFT={state.shift}\nJUDGE_API_KEY={state.api_key}\n")
        self.write(".minrlignore", UNREAD)
        self.write("grade.py", GRADE)
        self.write("rules.py", f"OFFSET = {state.offset}\n" if state.offset is not None else "")
        self.environment[VARIABLE] = str(state.bonus)
        content = self._describe_command() if self.has_custom_trainer else self._describe_settings()
        if state.search:
            content |= {"search": {self.rate_key: list(state.search)}, "search_beyond": 1}
        self.write("week.yaml", yaml.safe_dump({"name": self.name, "seeds": list(state.seeds), **content}))

    @property
    def rate_key(self):
        return "rate" if self.has_custom_trainer else "optim.lr_scale"

    def _describe_command(self):
        state = self.state
        arguments = f"{{dir}} {{seed}} {{rate}} {{function}} {{{self.parameter}}} '{self.data_folder}' {{api_key}}"
        shared = {"api_key": state.api_key} | ({} if state.search else {"rate": state.rate})
        return {
            "command": f"{sys.executable} -S {MODULE} {arguments}",
            "metrics": "jsonl",
            **({} if state.offset is None else {"evaluate": f"{sys.executable} -S grade.py {{dir}} {{results}}"}),
            "variants": {
                label: {"function": function, self.parameter: value, **shared}
                for label, function, value in state.variants
            },
        }

    def _describe_settings(self):
        state, params = self.state, "algorithm.step_params"
        sizes = ["task.params.train_problems=64", "task.params.heldout_problems=32", "trainer.steps=2"]
        shared = [f"{params}.folder='{self.data_folder}'", f"{params}.api_key={state.api_key}"]
        return {
            "overrides": [*sizes, *shared, "evaluation.final_k=4", f"optim.lr_scale={state.rate}"],
            "variants": {
                label: [f"algorithm.step=up:{function}", f"{params}.{self.parameter}='{value}'"]
                for label, function, value in state.variants
            },
        }

    def submit(self, *options, codes=(0,), way=by_sweep):
        """way: one of `WAYS_TO_START`."""
        self.save()
        return way(self, "--allow-command", *options, codes=codes)

    def train(self, label, seed):
        """Runs `minrl train` with the settings of one trial of the sweep. Returns the trial's folder."""
        self.save()
        content = self._describe_settings()
        return train(self, *content["overrides"], *content["variants"][label], f"seed={seed}", "--name", label)[0]

    def take_step(self, config, path, step):
        function = import_custom_object("algorithm.step", config.algorithm.step, "function")
        used = [*function(None, **config.algorithm.step_params), round(config.optim.lr_scale), config.seed]
        if step > 1 and json.loads((path / "used.json").read_text()) != used:
            used = ["mixed", *used]
        (path / "used.json").write_text(json.dumps(used))
        return repr(used)

    def evaluate(self, record, size):
        score = compute_score(json.loads((record.path / "used.json").read_text()))
        metrics = {"final/all/average_at_4": score, "final/all/problems": 32.0}
        write_final_metrics(record, MetricLine(2, 0, metrics), size.to_dict())

    def _train(self, *arguments, **options):
        self.forget_modules()
        file_reads._written.clear()
        yield from super()._train(*arguments, **options)

    def forget_modules(self):
        """Each command and each trial has a new process."""
        for name in (MODULE, HELPER):
            sys.modules.pop(name.removesuffix(".py"), None)


class User:
    """Edits the project, undoes edits, and stops or kills sweeps. A further kind of edit is a case of `edit`."""

    EDITS = ("value", "value", "function", "helper", "data", "data", "rate", "seeds", "variant", "rename")
    OUTSIDE_EDITS = ("variable", "dotenv", "grader")
    HARMLESS_EDITS = ("key", "comment", "notes")

    def __init__(self, project, generator):
        self.project, self.random = project, generator
        self.states = [project.state]
        self._ways = itertools.cycle(copy(generator).sample(WAYS_TO_START, len(WAYS_TO_START)))

    def submit(self, *options, codes=(0,)):
        """Starts the sweep in the next way. Four submissions use all ways."""
        way = next(self._ways)
        printed = self.project.submit(*options, codes=codes, way=way)
        print(way.__name__, printed)
        return printed

    def edit(self, kind=None):
        project, state, choose = self.project, self.project.state, self.random.choice
        kind = kind or choose([*self.EDITS, *self.OUTSIDE_EDITS, *self.HARMLESS_EDITS, "undo", "undo", "undo"])
        variants = list(state.variants)
        index = self.random.randrange(len(variants))
        label, function, value = variants[index]
        new_label = choose([name for name in LABELS if name not in [variant[0] for variant in variants]])
        new_value = choose([text for text in VALUES if text not in [variant[2] for variant in variants]])
        match kind:
            case "value":
                variants[index] = label, function, new_value
            case "variant" if len(variants) > 2:
                del variants[index]
            case "variant":
                variants.append((new_label, function, new_value))
            case "rename":
                variants[index] = new_label, function, value
            case "function":
                first, second = state.levels
                state = replace(state, levels=choose([(1 - first, second), (first, 1 - second)]))
            case "helper":
                state = replace(state, points=1 - state.points)
            case "data":
                state = replace(state, data=(state.data + 1) % 3)
            case "variable":
                state = replace(state, bonus=1 - state.bonus)
            case "dotenv":
                state = replace(state, shift=1 - state.shift)
            case "grader" if state.offset is not None:
                state = replace(state, offset=1 - state.offset)
            case "rate":
                state = replace(state, rate=3 - state.rate)
            case "search":
                state = replace(state, search=choose([rates for rates in SEARCHES if rates != state.search]))
            case "seeds":
                state = replace(state, seeds=choose([(0, 1), (1, 2), (0, 1, 2)]))
            case "key":
                state = replace(state, api_key=f"invented-key-{self.random.randrange(1000)}")
            case "comment":
                state = replace(state, comment=state.comment + 1)
            case "notes":
                project.write(choose(NOTES), f"x = {self.random.random()}\n")
            case "undo":
                state = choose(self.states)
                variants = state.variants
        project.state = replace(state, variants=tuple(variants))
        self.states.append(project.state)
        print(kind, project.state)

    def submit_and_interrupt(self):
        """Submits the project, and ends the sweep while its first trial runs."""
        project = self.project

        def kill():
            raise Killed

        # A kill would leave a custom trainer's process running.
        ways = [lambda: project.minrl("stop", "week"), *[kill] * (not project.has_custom_trainer)]
        project.once(self.random.choice(ways))
        with suppress(Killed):
            self.submit(codes=(0, 143))
        project.between_steps = lambda job: None
