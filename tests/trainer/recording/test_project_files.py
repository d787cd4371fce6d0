"""Which files of a project count, and which of their edits."""

import hashlib
import subprocess

import pytest

from minrl.core import file_hashes, file_versions
from minrl.core.file_versions import matches_version, read_file_version, read_file_versions
from minrl.records.origin import Origin
from minrl.records.origin_differences import TrialOrigin, find_origin_differences
from minrl.trainer.recording.project_files import find_project_root, name_project_file
from minrl.trainer.recording.project_listing import ProjectListing

COUNTED = {
    "train.py": "",
    "reward.safetensors": "",
    "system.txt": "",
    "prompts/judge.j2": "",
    "conf/naïve model.yaml": "lr: 1",
    "data/train.jsonl": "",
    "launch": "#!/bin/sh",
}
LEFT_OUT = {
    **dict.fromkeys(["notes.txt", "plan.md", "README.md", "explore.ipynb", "train.log", "slurm-7.out", ".env"], ""),
    **dict.fromkeys(["outputs/a/config.yaml", "wandb/code/train.py", "__pycache__/a.pyc"], ""),
    **dict.fromkeys(["studies/week/submissions/0001-ab.json", "studies/week/a/code/train.py"], ""),
    **dict.fromkeys(["env/pyvenv.cfg", "env/lib/a.py"], ""),
    "week.yaml": "name: week\nvariants: {}",
    "mine.yaml": "claims: []",
}


def write_files(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def read_project_files(root):
    return ProjectListing(root).read_project(())


def git(folder, *arguments):
    subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True)


@pytest.mark.parametrize("has_git", [False, True])
def test_code_configuration_and_data_count_but_not_notes_and_outputs(tmp_path, has_git):
    write_files(tmp_path, COUNTED | LEFT_OUT)
    if has_git:
        git(tmp_path, "init")
    files = read_project_files(tmp_path)
    assert set(files) == set(COUNTED)
    assert {name for name, file in files.items() if file.is_users} == {"train.py", "launch"}


def test_ignored_and_linked_files_count_and_git_decides_what_is_the_users(tmp_path):
    root = tmp_path / "project"
    write_files(root, {".gitignore": "scratch", "results/table.csv": "", "scratch/a.csv": "", "../disk/b.csv": ""})
    write_files(root, {"results/score.py": "", "labels.csv": ""})
    (root / "data").symlink_to("../disk")
    (root / "scratch" / "loop").symlink_to("..")
    git(root, "init")
    git(root, "add", "results", "labels.csv")
    files = {name: file.is_users for name, file in read_project_files(root).items()}
    assert files == {"results/score.py": True, "labels.csv": True, "scratch/a.csv": False, "data/b.csv": False}


def test_names_do_not_show_the_home_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    names = [name_project_file(tmp_path / path, tmp_path / "project") for path in ("project/src/a.py", "library/b.py")]
    assert names == ["src/a.py", "~/library/b.py"]


@pytest.mark.parametrize(
    ("before", "after", "is_same"),
    [
        ("x = 1\n", "# why\n\nx = 1  # it's one\n", True),
        ("x = 1\n", "x = 1\r\n", True),
        ("x = 1\n", "x = 2\n", False),
        ("x = '# a'\n", "x = '# b'\n", False),
        ('x = "\\"# a"\n', 'x = "\\"# b"\n', False),
        ('x = """\n# a "quoted"\n"""\n', 'x = """\n# b "quoted"\n"""\n', False),
        ("x = '''a\n\nb'''\n", "x = '''a\nb'''\n", False),
        ("f('a', x)\n", "f(x, 'a')\n", False),
        ("if x:\n    y()\nz()\n", "if x:\n    y()\n    z()\n", False),
    ],
)
def test_only_comments_and_empty_lines_of_python_do_not_count(tmp_path, before, after, is_same):
    write_files(tmp_path, {"a.py": before, "b.py": after})
    assert (read_file_version(str(tmp_path / "a.py")) == read_file_version(str(tmp_path / "b.py"))) is is_same


def test_a_huge_file_counts_in_full_and_matches_a_record_of_its_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(file_versions, "MAX_READ_BYTES", 4)
    monkeypatch.setattr(file_versions, "_SAMPLE_BYTES", 2)
    texts = ["abcdef", "Xbcdef", "abcdeX", "abcXdef", "abXdef"]
    write_files(tmp_path, {text: text for text in texts})
    versions = [read_file_version(str(tmp_path / text)) for text in texts]
    assert len(set(versions)) == len(texts)
    ends = hashlib.sha256(b"6\0abef").hexdigest()[:12]
    assert [matches_version(ends, version) for version in versions] == [True, False, False, False, True]

    def list_unequal(*versions):
        return find_origin_differences([TrialOrigin("", Origin({"a": ((0, text),)})) for text in versions], []).unequal

    assert list_unequal(ends, versions[0]) == []
    assert list_unequal(ends, versions[1]) == list_unequal(ends, versions[0], versions[4]) == ["a"]


def test_the_root_is_found_without_git(tmp_path, monkeypatch):
    write_files(tmp_path, {".gitignore": "/scratch\nbad\\\n", "exp/.gitignore": "local*\n!local_too", "train.py": ""})
    write_files(tmp_path, {".git/info/exclude": "mine"})
    monkeypatch.setenv("PATH", str(tmp_path / "nothing"))
    for folder in ("exp", "exp/scratch", "exp/local_too"):
        assert find_project_root(tmp_path / folder) == tmp_path
    for folder in ("scratch", "exp/local", "mine"):
        assert find_project_root(tmp_path / folder) == tmp_path / folder
    assert set(read_project_files(tmp_path)) == {"train.py"}


def test_large_data_is_read_again_only_after_a_change(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(file_hashes, "MIN_CACHED_AGE_NS", 0)
    root, size = tmp_path / "project", 4 * file_hashes.MIN_CACHED_BYTES
    write_files(root, {"shard.jsonl": "a" * size})
    shard = str(root / "shard.jsonl")
    version = read_file_version(shard)
    assert read_project_files(root)["shard.jsonl"].version == version

    with monkeypatch.context() as patch:
        patch.setattr(file_hashes, "_hash_file", lambda *_: pytest.fail("hashed again"))
        patch.setattr(file_versions, "_read_whole_or_ends", lambda _: pytest.fail("read again"))
        assert read_project_files(root)["shard.jsonl"].version == version
        assert read_file_versions([shard]) == {shard: version}

    write_files(root, {"shard.jsonl": "b" * (size + 1)})
    assert read_project_files(root)["shard.jsonl"].version == read_file_version(shard) != version
