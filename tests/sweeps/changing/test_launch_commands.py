"""Commands in the shapes of public trainers' launch scripts do in a sweep what they do in bash."""

import os
import shutil
import subprocess

import pytest

from minrl.records.directory import TrialRecord
from tests.sweeps.changing.shell_study import ShellStudy

pytestmark = pytest.mark.long  # these tests start programs

# It stands for every launcher, and saves all that training could depend on.
LAUNCH = """#!/bin/bash
{
  echo "in ${PWD#$ROOT} with $MODE:" "${@//$ROOT/}"
  for word in "$@"; do case $word in *.yaml | *.json) cat "${word#*=}";; esac; done
} >> "$OUT/used"
echo '{"step": 1, "accuracy": 0.5}' >> "$OUT/log.jsonl"
"""
FILES = {
    "tools/launch": LAUNCH,
    "env.sh": "export MODE=sourced\nSIZES=$(echo {1..3})\nuse-gpu() { MODE+=-gpu; }",
    "venv/bin/activate": "export MODE=venv",
    "models/small.sh": "MODEL_ARGS=(--layers 2 --name 'a b')",
    "recipes/zero3.yaml": "stage: 3\n",
    "template.yaml": "level: LEVEL\n",
    "current.yaml": "level: 10\n",
    "ds.json": '{"level": 10}\n',
    "prepare.sh": 'echo "level: $1" > current.yaml',
    "job.sh": "launch old",
    "scripts/run.sh": 'source "$(dirname "${BASH_SOURCE[0]}")/../models/small.sh"\n'
    'launch "$(basename "$0" .sh)" "${MODEL_ARGS[@]}" "$@"',
    "examples/run.sh": 'set -x\nlaunch --config="$PWD/../recipes/zero3.yaml" "$@"',
}
# The text after `export OUT=...`, by its shape, and by the project whose script has it.
COMMANDS = {
    "verl, overrides": "set -x; HERE=$(pwd); launch -m main data=$HERE/d.parquet 'logger=[\"console\"]' lr={level}",
    "verl, script with arguments": "cd examples && bash run.sh trainer.level={level}",
    "TRL, eval": 'CMD="launch `pwd`/sft.py --level {level}"\n{{ eval "$CMD"; }} || {{ echo failed; exit 1; }}',
    "open-r1, environment": "source venv/bin/activate && LOG=info launch --config_file recipes/zero3.yaml {level}",
    "open-r1, grep": "N=$(grep stage recipes/zero3.yaml | awk '{{print $2}}'); bash -c \"launch $N {level}\"",
    "OpenRLHF, here-document": "read -r -d '' ARGS <<EOF || true\ntrain\n  --level {level}\nEOF\nlaunch $ARGS",
    "OpenRLHF, rounds": "i=0; while ((i < 2)); do launch --round $i {level}; i=$((i + 1)); done",
    "slime, arrays": 'source models/small.sh\nlaunch "${{MODEL_ARGS[@]}}" --host ${{HEAD:-local}} {level}',
    "slime, script that finds its folder": "export MODE=x && bash scripts/run.sh {level}",
    "verl, generated script": "cat > fetch.sh << EOF\nlaunch --size {level}\nEOF\nbash fetch.sh && launch train",
    "verl, generated reward": 'F="$(pwd)/reward.json"; rm -rf "$F"\ncat <<EOF > "$F"\n{level}\nEOF\nlaunch reward="$F"',
    "Minimal-RL, list of GPUs": "GPUS=(0 1); files=\"['./data/a.parquet']\"; mkdir -p logs/raft\n"
    'MODE=$(IFS=,; echo "${{GPUS[*]}}") launch files="$files" n=${{#GPUS[@]}} {level} 2>&1 | tee logs/raft/{level}.log',
    "Online-RLHF, config of each round": 'eval "$(cat env.sh)"\nround() {{\n  launch sample $1 & wait\n'
    "  cat <<EOT > current.yaml\nround: $1\nlevel: {level}\nEOT\n"
    "  launch --config_file ./recipes/zero3.yaml current.yaml\n}}\nfor i in {{1..2}}; do round $i; done",
    "Megatron-DeepSpeed, template": 'from=template.yaml; to="ds_{level}.yaml"\n'
    'sed "s/LEVEL/{level}/" ${{from}} \\\n  | sed s/level/size/ > ${{to}}\nlaunch --deepspeed_config ${{to}}',
    "Megatron-DeepSpeed, here-document": 'DS=ds.json\ncat <<EOT > $DS\n{{"level": {level}}}\nEOT\n'
    'options=" --deepspeed_config=$DS"; launch $options',
    "sourced functions and braces": "source env.sh && use-gpu && mkdir -p out/{{a,b}} && launch $SIZES out/* {level}",
    "pipe": "mkdir -p log\nlaunch --config_file recipes/zero3.yaml {level} 2>&1 < /dev/null | tee log/train.log",
    "config from a template": "sed s/LEVEL/{level}/ template.yaml > current.yaml && launch train current.yaml",
    "config edited in place": "sed -i 's/level:.*/level: {level}/' current.yaml && launch --config=current.yaml",
    "JSON from a here-document": 'cat > ds.json <<EOF\n{{"level": {level}}}\nEOF\nlaunch --deepspeed ds.json',
    "config from a script": "bash prepare.sh {level} && launch current.yaml",
    "generated script": "echo launch {level} > job.sh && bash job.sh",
}


@pytest.mark.parametrize("shape", COMMANDS)
def test_a_command_does_what_it_does_in_bash(tmp_path, monkeypatch, shape):
    project, by_hand = tmp_path / "project", tmp_path / "by_hand"
    monkeypatch.setenv("PATH", f"{project / 'tools'}:{os.environ['PATH']}")
    study = ShellStudy(project, monkeypatch)
    study.write(FILES)
    study.command = "export OUT={dir} SEED={seed} ROOT=$PWD\n" + COMMANDS[shape]
    shutil.copytree(project, by_hand)
    expected = []
    for level in (30, 60):
        (output := tmp_path / str(level)).mkdir()
        text = study.command.format(dir=output, seed=0, level=level)
        subprocess.run(["bash", "-c", text], cwd=by_hand, check=True, capture_output=True)
        expected.append((output / "used").read_text().strip())
    study.submit()
    assert study.read_used() == expected
    assert expected[0] != expected[1]
    ids = study.list_ids()
    study.submit()
    assert study.list_ids() == ids
    assert [TrialRecord(row.path).config().program.command for row in study.rows()] == [study.command] * 2
    assert len(study.compare()) == 1
