"""Values in the command of a custom trainer, as real shells pass them."""

import random
import shutil
import subprocess
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.sweeps.trainers.custom.placeholders import (
    fill_placeholders,
    list_command_placeholders,
    list_placeholder_names,
)

SHOW = "env printf '%s\\0'"  # a real program, which prints its arguments
PIECES = (
    *("$(touch marker)", "`touch marker`", "; touch marker #", "\ntouch marker\n", "a[$(touch marker)]", "\nEOF\n"),
    *("'", '"', "\\", "\\\n", " ", "\t", "\n", "\r", "$HOME", "${HOME}", "$", "*", "?", "[a-z]", "~", "{a,b}", "{x}"),
    *(
        "#",
        "&",
        "|",
        ">marker",
        "(",
        ")",
        "!",
        "-n",
        "--",
        "1,2",
        "%s",
        "EOF",
        "2",
        "a",
        "\u00e9",
        "\u202e",
        "\x1b[31m",
    ),
)
# Each command, and its arguments with @ for the value.
ARRIVES = {
    "SHOW {x} '{x}' \"{x}\"": ["@", "@", "@"],
    "SHOW --a={x}_{x} 'a {x} b'c \"a {x} b\"c": ["--a=@_@", "a @ bc", "a @ bc"],
    'SHOW "it\'s {x}" \'a "{x}"\' \\\'{x}\\" "\\"{x}"': ["it's @", 'a "@"', "'@\"", '"@'],
    "SHOW \\{x} \"\\{x}\" '\\{x}' \\\\{x} a#{x}": ["@", "\\@", "\\@", "\\@", "a#@"],
    'V=v; SHOW $V{x} "$V{x}" {x}$V {{{x}}}': ["v@", "v@", "@v", "{@}"],
    "SHOW {x}>&1": ["@"],
    'X={x}; SHOW "$X"': ["@"],
    "SHOW \"$(printf %s. {x} '{x}' \"{x}\" ')')\" {x}": ["@.@.@.).", "@"],
    'SHOW "`printf %s. {x} "{x}"`" $((1 + (2))){x}': ["@.@.", "3@"],
    "# it's {x}\nSHOW {x} \\\n  '{x}' # \" {x}\nSHOW {x}": ["@", "@", "@"],
    "cat <<EOF; SHOW '{x}'\nit's {x} \"{x}\" \\{x} $((2))\n{x}\nEOF\nSHOW {x}": ['it\'s @ "@" \\@ 2\n@\n@', "@"],
    "cat <<-'EOF'\n\t$HOME `a` \\ {x} \\\n\t{x}\n\tEOF\nSHOW": ["$HOME `a` \\ @ \\\n@\n"],
    'case {x} in *) SHOW "{x}";; esac': ["@"],
    'eval "$(echo true)" && SHOW {x}': ["@"],
    'sh -c \'printf "%s\\0" "$1"\' _ {x}': ["@"],
    'sh -c "SHOW {x} \'{x}\' \\"{x}\\""': ["@", "@", "@"],
    'env -i sh -ec \'V=v; printf "%s\\0" {x} "$V{x}"\'': ["@", "v@"],
}
CODE = (
    *("eval train {x}", 'eval "train {x}"', 'ssh node "train {x}"', "timeout 5 ssh node train {x}", "sh -c {x}"),
    *('bash -c "train $FLAGS {x}"', 'sh -c "eval train {x}"', "sh -c 'eval \"$1\"' _ {x}", 'trap "echo {x}" EXIT'),
    *("echo $(({x} + 1))", "N={x}; echo $((N + 1))$(($N))", "(( {x} ))", "[[ {x} -gt 1 ]]", "let a={x}"),
    *("python -c \"print('{x}')\"", "python - <<EOF\nprint('{x}')\nEOF", "perl -e 'print {x}'", "sed s/a/{x}/ f"),
    *("echo train {x} | sh", "bash <<'EOF'\ntrain {x}\nEOF", "ssh node <<EOF\ntrain {x}\nEOF", "bash <<< {x}"),
    *("cat > job.sh <<EOF\ntrain {x}\nEOF\nsbatch job.sh", "echo {x} | tee job; ./job", 'sbatch --wrap="train {x}"'),
    *('A={x}; B="train $A"; eval "$B"', "export A={x}; sh -c 'eval $A'", 'f() {{ eval "$1"; }}; f {x}'),
    *('submit "python train.py {x}"', "echo $'a\\n{x}'", "echo $(case a in a) echo {x};; esac)", "echo `echo \\\\{x}`"),
)
DATA = (
    *("python train.py --mode eval --via ssh -c {x}", "python -m train -c {x}", "bash train.sh -c {x}"),
    *("python -c 'import sys' {x}", "python - {x} <<EOF\npass\nEOF", "torchrun train.py <<EOF\n{x}\nEOF"),
    *("ssh node true; train {x}", "awk -v a={x} 1", "cat > c.yaml <<EOF\na: {x}\nEOF\npython train.py c.yaml"),
    *("train {x} 2>&1 | tee log", "source env/bin/activate && srun train {x}", "[ {x} -gt 1 ]"),
)


def odd_values(number: int) -> list[str]:
    draw = random.Random(0)
    return ["", *PIECES, *("".join(draw.choices(PIECES, k=draw.randint(2, 6))) for _ in range(number))]


@pytest.mark.long
@pytest.mark.parametrize("shell", ["dash", "bash"])
@pytest.mark.parametrize("command", ARRIVES)
def test_a_value_arrives_unchanged(command: str, shell: str, tmp_path: Path) -> None:
    if (program := shutil.which(shell)) is None:
        pytest.skip(f"{shell} is not installed")
    (tmp_path / "a").touch()  # for globs to match
    for value in odd_values(25):
        line = fill_placeholders(command.replace("SHOW", SHOW), {"x": value})
        done = subprocess.run(["sh", "-c", line], executable=program, cwd=tmp_path, capture_output=True, check=True)
        assert done.stdout.decode().split("\0")[:-1] == [each.replace("@", value) for each in ARRIVES[command]], line
        assert [file.name for file in tmp_path.iterdir()] == ["a"], line


@pytest.mark.parametrize("command", CODE)
def test_only_plain_values_are_accepted_where_they_are_read_as_code(command: str) -> None:
    assert "1e-6" in fill_placeholders(command, {"x": "1e-6"})
    for value in ("$(touch marker)", "a b", "a'", ""):
        with pytest.raises(ConfigError, match=r"^x="):
            fill_placeholders(command, {"x": value})


@pytest.mark.parametrize("command", DATA)
def test_arguments_and_input_of_a_program_are_data(command: str) -> None:
    assert fill_placeholders(command, {"x": "a b"}).startswith("minrl_x='a b'; ")
    assert not any(each.place.runs for each in list_command_placeholders(command))


def test_a_command_stays_readable() -> None:
    values = {"lr": "1e-6", "text": "x; rm y", "seed": "7"}
    assert fill_placeholders("train '{lr}' {seed:0>3} {{a}}", values) == "train '1e-6' 007 {a}"
    assert (
        fill_placeholders("train {text} {text!r}", values)
        == """minrl_text='x; rm y'; train "${minrl_text}" "${minrl_text}\""""
    )


@pytest.mark.parametrize(("value", "cause"), [("a\0b", "NUL"), ("a " * 70_000, "bytes")], ids=["NUL", "long"])
def test_a_value_that_no_program_can_receive_is_rejected(value: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        fill_placeholders("train {x}", {"x": value})


@pytest.mark.parametrize("command", ["train \0", "train {seed:x}", "train {a:{b}}", "$(" * 2000])
def test_a_command_that_cannot_be_filled_is_rejected(command: str) -> None:
    with pytest.raises(ConfigError):
        list_placeholder_names(command)
