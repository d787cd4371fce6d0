"""A study whose trainer is a shell script. Its trials run in the process of the tests, one after another."""

import subprocess

import yaml

from tests.sweeps.changing.cheap_trainer import Study

# It saves the text of its first argument, and logs one step.
TRAIN = """cat "$1" > "$2/used"
echo '{"step": 1, "accuracy": 0.5}' >> "$2/log.jsonl"
"""
COMMAND = "bash train.sh conf.yaml {dir} {seed} {level}"


class ShellStudy(Study):
    def __init__(self, folder, monkeypatch):
        super().__init__(folder, monkeypatch)
        self.command, self.seeds = COMMAND, [0]
        self.variants = {"low": {"level": 30}, "high": {"level": 60}}
        self.keys, self.mode = {}, 0o644
        monkeypatch.setattr("minrl.sweeps.trainers.custom.run.POLL_S", 0.02)
        monkeypatch.setattr("minrl.sweeps.running.job.redirect_output_to_log", _create_file)
        self.write({"train.sh": TRAIN, "conf.yaml": "submitted"})

    def write(self, files):
        for name, text in files.items():
            _create_file(self.folder / name)
            (self.folder / name).write_text(text)
            (self.folder / name).chmod(0o755 if text.startswith("#!") else self.mode)

    def save(self):
        content = {"name": "week", "command": self.command, "metrics": "jsonl", "variants": self.variants}
        self.write({"week.yaml": yaml.safe_dump(content | {"seeds": self.seeds} | self.keys, sort_keys=False)})

    def submit(self, *options, codes=(0,)):
        return super().submit("--allow-command", *options, codes=codes)

    def git(self, *arguments):
        subprocess.run(["git", *arguments], cwd=self.folder, check=True, capture_output=True)

    def after_first_trial(self, action):
        def act(job):
            if self.rows()[0].state == "done":
                self.between_steps = lambda job: None
                action()

        self.between_steps = act

    def read_used(self):
        files = [row.path / "output" / "used" for row in self.rows()]
        return [file.read_text().strip() if file.exists() else None for file in files]

    def list_ids(self):
        return [row.trial_id for row in self.rows()]


def _create_file(path):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
