"""Finds the placeholders of a shell command whose values would be read as code.

No quotes protect a value that `eval`, `ssh` or `python -c` parses again. Any program can do that with its arguments:
this module knows the common ones.
"""

import re
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from minrl.sweeps.trainers.custom.shell import (
    ParsedShellScript,
    PlaceholderSlot,
    QuoteContext,
    ShellWord,
    SimpleShellCommand,
)

# Words that can stand before the name of a program, with options and numbers.
_COMMAND_PREFIX = re.compile(
    r"!|\{|if|then|elif|else|while|until|do|time|exec|command|builtin|env|nohup|nice|setsid|stdbuf|timeout|sudo|xargs"
    r"|srun|-.*|[\d.]+[smhd]?|[A-Za-z_]\w*=.*",
    re.DOTALL,
)
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)\+?=")
_SHELL = re.compile(r"(a|ba|da|k|mk|z)?sh|\$(SHELL|BASH|0)")
_EVAL_COMMANDS = ("eval", "trap", "alias", "let", "watch", "parallel", "tmux", "screen", "at", "batch")
_SCRIPT_RUNNERS = (".", "source", "sbatch", "qsub", "bsub")
_REMOTE_SHELLS = ("ssh", "pdsh", "pssh", "clush")
_PYTHON = r"i?python[\d.]*|\$PY\w*"
_INTERPRETERS = {  # name: the options after which its code follows
    _PYTHON: r"-[A-Za-z]*c",
    r"perl|ruby|node|Rscript|julia|lua": r"-[A-Za-z]*[eE]|--eval",
    r"fish|t?csh|su|runuser|script|flock": r"-[a-z]*c|--command",
    r"sbatch": r"--wrap",
    r"env": r"-S|--split-string",
}
_FIRST_ARGUMENT_IS_CODE = re.compile(r"[gm]?awk|sed")
_COMPARISONS = {"-eq", "-ne", "-lt", "-le", "-gt", "-ge"}  # in bash's [[ ]], both sides are arithmetic
_COMMAND_LINE = re.compile(r"(^|[\s=/])(python[\d.]*|torchrun|deepspeed|launch|(ba)?sh) (.* )?(-m|\S+\.(py|sh)) ")
_ARITHMETIC = "arithmetic"
_STDIN = "<"  # among the names of variables: standard input


def analyze_placeholders(text: str) -> tuple[list[PlaceholderSlot], dict[int, str]]:
    """Returns the command's placeholders, marked if their values are read as code, and the script's `edits`."""
    script = _CodeMarker(text).script
    parsed_until = script.unknown[0] if script.unknown else len(text)
    return script.places, {index: edit for index, edit in script.edits.items() if index < parsed_until}


class _CodeMarker:
    """Marks the placeholders that a script reads as code. `parsed` holds the variables that it reads as code."""

    def __init__(self, text: str) -> None:
        self.script = script = ParsedShellScript(text)
        self.parsed: set[str] = set()
        for word in script.arithmetic:
            self._mark_word_as_code(word, _ARITHMETIC)
        for command in script.commands:
            self._mark_command(command)
        for slot in script.places:
            if script.unknown is not None and slot.at >= script.unknown[0]:
                slot.quotes = QuoteContext.none
                slot.joins = False
                slot.inner = None
                _mark_as_code([slot], f"a shell after {script.unknown[1]}")

    def _mark_command(self, command: SimpleShellCommand) -> None:
        words = command.words
        first = next(
            (index for index, word in enumerate(words) if not _COMMAND_PREFIX.fullmatch(word.text)), len(words)
        )
        for index, word in enumerate(words):
            name, rest = _basename(word), words[index + 1 :]
            if index == first:
                self._mark_program(command, word, rest)
            if name.endswith(".py") or word.text == "-m":  # the other words are the trainer's
                break
            is_value = index > first and re.fullmatch(r"--[\w-]+", words[index - 1].text)  # as in --launcher ssh
            if not is_value or _starts_with_c_option(rest):
                self._mark_interpreter_code(command, name, rest)
        texts = {word.text for word in words}
        if texts & _COMPARISONS and texts & {"[[", "]]"}:
            self._mark_words_as_code(words, _ARITHMETIC)
        for word in words:
            if _COMMAND_LINE.search(word.text) and not any(slot.inner for slot in word.places):
                _mark_as_code(word.places, "the program that gets this command line")

    def _mark_program(self, command: SimpleShellCommand, word: ShellWord, rest: Sequence[ShellWord]) -> None:
        for slot in self._find_source_slots(word):
            slot.runs = True
        self._mark_file_writers(command, word)
        if word.text in _EVAL_COMMANDS:
            self._mark_words_as_code(rest, word.text)
        elif word.text in _SCRIPT_RUNNERS:
            self._mark_script_file(command, word.text, _list_operands(rest))

    def _mark_interpreter_code(self, command: SimpleShellCommand, name: str, rest: Sequence[ShellWord]) -> None:
        """Marks the code among the words `rest`, if the program `name` takes any."""
        operands = _list_operands(rest)
        if name in _REMOTE_SHELLS:
            self._mark_words_as_code(rest, name)
            if len(operands) <= 1 or command.inputs:
                self._mark_stdin(command, name)
        elif _SHELL.fullmatch(name):
            options = rest[: _index_by_identity(rest, operands[0])] if operands else rest
            if operands and any(re.fullmatch(r"-[a-z]*c[a-z]*", word.text) for word in options):
                self._mark_inner_shell(command, f"{name} -c", operands[0], rest[len(options) + 1 :])
            else:
                self._mark_script_file(command, name, [] if any(word.text == "-s" for word in options) else operands)
        elif _FIRST_ARGUMENT_IS_CODE.fullmatch(name):
            self._mark_words_as_code([*operands[:1], *_option_values(rest, "-e|--expression")], name)
        elif option := next(
            (pattern for program, pattern in _INTERPRETERS.items() if re.fullmatch(program, name)), None
        ):
            interpreter_args = (
                rest[: _index_by_identity(rest, operands[0]) + 1] if re.fullmatch(_PYTHON, name) and operands else rest
            )
            if code := list(_option_values(interpreter_args, option)):
                self._mark_words_as_code(code, name)
            elif name not in ("env", "flock", "script") and not any(word.text == "-m" for word in interpreter_args):
                self._mark_script_file(command, name, operands)

    def _mark_inner_shell(
        self, command: SimpleShellCommand, parser: str, word: ShellWord, arguments: Sequence[ShellWord]
    ) -> None:
        """Handles the script of ``sh -c``. A value can be quoted for both shells if the text before it is fixed."""
        inner = _CodeMarker(word.text)
        for index, (slot, inner_slot) in enumerate(zip(word.places, inner.script.places, strict=True)):
            unsure = word.fixed is not None and index >= word.fixed
            if (
                unsure
                or inner_slot.parser
                or inner_slot.runs
                or inner_slot.escaped
                or inner_slot.quotes is QuoteContext.document
            ):
                _mark_as_code([slot], parser)
            else:
                slot.inner = inner_slot
        _mark_as_code(
            self._find_source_slots(ShellWord(nested=word.nested, names=word.names | inner.parsed), positional=False),
            parser,
        )
        self.parsed |= word.names | inner.parsed
        if any(map(_is_positional, word.names)):
            _mark_as_code(self.script.places, parser)
        if any(map(_is_positional, inner.parsed)):
            self._mark_words_as_code(arguments, parser)
        if _STDIN in inner.parsed:
            self._mark_stdin(command, parser)

    def _mark_script_file(self, command: SimpleShellCommand, parser: str, operands: Sequence[ShellWord]) -> None:
        """Handles a program that runs the file of its first operand, or else its input."""
        if not operands or operands[0].text in ("-", "/dev/stdin"):
            self._mark_stdin(command, parser)
            return
        for slot in self._find_source_slots(operands[0]):
            slot.runs = True
        if operands[0].text == "$_":  # as in: source <(echo ...)
            _mark_as_code(operands[0].nested, parser)
        self._mark_file_writers(command, operands[0])

    def _mark_stdin(self, command: SimpleShellCommand, parser: str) -> None:
        self.parsed.add(_STDIN)
        self._mark_words_as_code(command.inputs, parser)
        for word in command.inputs:
            self._mark_file_writers(command, word)
        if command.piped:
            self._mark_earlier_commands(command, parser)

    def _mark_earlier_commands(self, command: SimpleShellCommand, parser: str) -> None:
        """Marks all earlier commands, because any of them may be part of a pipeline or a group."""
        for other in self.script.commands:
            if other.start < command.start:
                self._mark_words_as_code([*other.words, *other.inputs], parser)

    def _mark_file_writers(self, runner: SimpleShellCommand, file: ShellWord) -> None:
        """Marks what earlier commands write to `file`, which `runner` runs."""
        parser = "the script that the command writes and runs"
        for command in self.script.commands:
            tees = command.words[1:] if command.words and _basename(command.words[0]) == "tee" else []
            if command.start < runner.start and _basename(file) in map(_basename, (*command.outputs, *tees)):
                if command.piped or not command.words or command.words[0].text in ("}", "done", "fi"):
                    self._mark_earlier_commands(command, parser)
                self._mark_words_as_code([*command.words[len(tees) + 1 :], *command.inputs], parser)

    def _mark_words_as_code(self, words: Sequence[ShellWord], parser: str) -> None:
        for word in words:
            self._mark_word_as_code(word, parser)

    def _mark_word_as_code(self, word: ShellWord, parser: str) -> None:
        self.parsed |= word.names
        _mark_as_code(self._find_source_slots(word), parser)

    def _find_source_slots(self, word: ShellWord, positional: bool = True) -> list[PlaceholderSlot]:
        """The placeholders whose values can be in the word, also through variables that the command sets."""
        slots = [*word.places, *word.nested]
        names = set(word.names)
        seen = set[str]()
        while names - seen:
            name = min(names - seen)
            seen.add(name)
            if positional and _is_positional(name):  # an argument of a function, or of `set`
                return self.script.places
            for assignment in self._find_assignments(name):
                slots += [*assignment.places, *assignment.nested]
                names |= assignment.names
        return slots

    def _find_assignments(self, name: str) -> Iterator[ShellWord]:
        """The words from which the variable may get its value."""
        for command in self.script.commands:
            texts = [word.text for word in command.words]
            if name in texts and "read" in texts:
                yield ShellWord(nested=self.script.places)
            elif name in texts and {"for", "printf"} & set(texts):
                yield from command.words
            yield from (word for word in command.words if (match := _ASSIGNMENT.match(word.text)) and match[1] == name)


def _mark_as_code(slots: Sequence[PlaceholderSlot], parser: str) -> None:
    for slot in slots:
        if slot.quotes is not QuoteContext.comment:
            slot.parser = slot.parser or parser
            slot.runs |= parser != _ARITHMETIC


def _basename(word: ShellWord) -> str:
    return PurePosixPath(word.text).name


def _is_positional(name: str) -> bool:
    return name in "123456789@*"


def _index_by_identity(words: Sequence[ShellWord], word: ShellWord) -> int:
    return next(index for index, other in enumerate(words) if other is word)


def _starts_with_c_option(words: Sequence[ShellWord]) -> bool:
    return bool(words) and bool(re.fullmatch(r"-[a-z]*c", words[0].text))


def _list_operands(words: Sequence[ShellWord]) -> list[ShellWord]:
    """The words that are neither options nor the values of common options."""
    before = ["", *(word.text for word in words)]
    return [
        word
        for word, option in zip(words, before, strict=False)
        if not re.match(r"[-+].", word.text) and not re.fullmatch(r"[-+][a-z]*o|-[OWXFv]", option)
    ]


def _option_values(words: Sequence[ShellWord], option: str) -> Iterator[ShellWord]:
    """The words with the values of an option: ``-c CODE``, ``-cCODE`` or ``--wrap=CODE``."""
    for index, word in enumerate(words):
        if re.fullmatch(option, word.text):
            yield from words[index + 1 : index + 2]
        elif re.match(option, word.text):
            yield word
