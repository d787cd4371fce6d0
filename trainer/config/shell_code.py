"""Finds the placeholders of a shell command whose values would be read as code.

No quotes protect a value that `eval`, `ssh` or `python -c` parses again. Any program can do that with its arguments:
this module knows the common ones.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import PurePosixPath

from minrl.trainer.config.shell import Command, Place, Quotes, Script, Word

# Words that can stand before the name of a program, with options and numbers.
_BEFORE = re.compile(
    r"!|\{|if|then|elif|else|while|until|do|time|exec|command|builtin|env|nohup|nice|setsid|stdbuf|timeout|sudo|xargs"
    r"|srun|-.*|[\d.]+[smhd]?|[A-Za-z_]\w*=.*",
    re.DOTALL,
)
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)\+?=")
_SHELL = re.compile(r"(a|ba|da|k|mk|z)?sh|\$(SHELL|BASH|0)")
_PARSE_ARGUMENTS = ("eval", "trap", "alias", "let", "watch", "parallel", "tmux", "screen", "at", "batch")
_READ_SCRIPTS = (".", "source", "sbatch", "qsub", "bsub")
_REMOTE = ("ssh", "pdsh", "pssh", "clush")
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
_INPUT = "<"  # among the names of variables: standard input


def places_of(text: str) -> tuple[list[Place], dict[int, str]]:
    """Returns the command's placeholders, marked if their values are read as code, and the script's `edits`."""
    script = _Marks(text).script
    parsed_until = script.unknown[0] if script.unknown else len(text)
    return script.places, {index: edit for index, edit in script.edits.items() if index < parsed_until}


class _Marks:
    """Marks the placeholders that a script reads as code. `parsed` holds the variables that it reads as code."""

    def __init__(self, text: str) -> None:
        self.script = script = Script(text)
        self.parsed: set[str] = set()
        for word in script.arithmetic:
            self._mark_word_as_code(word, _ARITHMETIC)
        for command in script.commands:
            self._mark_command(command)
        for slot in script.places:
            if script.unknown is not None and slot.at >= script.unknown[0]:
                slot.quotes = Quotes.none
                slot.joins = False
                slot.inner = None
                _mark([slot], f"a shell after {script.unknown[1]}")

    def _mark_command(self, command: Command) -> None:
        words = command.words
        first = next((index for index, word in enumerate(words) if not _BEFORE.fullmatch(word.text)), len(words))
        for index, word in enumerate(words):
            name, rest = _name(word), words[index + 1 :]
            if index == first:
                self._mark_program(command, word, rest)
            if name.endswith(".py") or word.text == "-m":  # the other words are the trainer's
                break
            is_value = index > first and re.fullmatch(r"--[\w-]+", words[index - 1].text)  # as in --launcher ssh
            if not is_value or _has_code(rest):
                self._mark_interpreter_code(command, name, rest)
        texts = {word.text for word in words}
        if texts & _COMPARISONS and texts & {"[[", "]]"}:
            self._mark_words_as_code(words, _ARITHMETIC)
        for word in words:
            if _COMMAND_LINE.search(word.text) and not any(slot.inner for slot in word.places):
                _mark(word.places, "the program that gets this command line")

    def _mark_program(self, command: Command, word: Word, rest: Sequence[Word]) -> None:
        for slot in self._find_source_slots(word):
            slot.runs = True
        self._mark_file_writers(command, word)
        if word.text in _PARSE_ARGUMENTS:
            self._mark_words_as_code(rest, word.text)
        elif word.text in _READ_SCRIPTS:
            self._mark_script_file(command, word.text, _operands(rest))

    def _mark_interpreter_code(self, command: Command, name: str, rest: Sequence[Word]) -> None:
        """Marks the code among the words `rest`, if the program `name` takes any."""
        operands = _operands(rest)
        if name in _REMOTE:
            self._mark_words_as_code(rest, name)
            if len(operands) <= 1 or command.inputs:
                self._mark_stdin(command, name)
        elif _SHELL.fullmatch(name):
            options = rest[: _index(rest, operands[0])] if operands else rest
            if operands and any(re.fullmatch(r"-[a-z]*c[a-z]*", word.text) for word in options):
                self._mark_inner_shell(command, f"{name} -c", operands[0], rest[len(options) + 1 :])
            else:
                self._mark_script_file(command, name, [] if any(word.text == "-s" for word in options) else operands)
        elif _FIRST_ARGUMENT_IS_CODE.fullmatch(name):
            self._mark_words_as_code([*operands[:1], *_values(rest, "-e|--expression")], name)
        elif option := next(
            (pattern for program, pattern in _INTERPRETERS.items() if re.fullmatch(program, name)), None
        ):
            interpreter_args = (
                rest[: _index(rest, operands[0]) + 1] if re.fullmatch(_PYTHON, name) and operands else rest
            )
            if code := list(_values(interpreter_args, option)):
                self._mark_words_as_code(code, name)
            elif name not in ("env", "flock", "script") and not any(word.text == "-m" for word in interpreter_args):
                self._mark_script_file(command, name, operands)

    def _mark_inner_shell(self, command: Command, parser: str, word: Word, arguments: Sequence[Word]) -> None:
        """Handles the script of ``sh -c``. A value can be quoted for both shells if the text before it is fixed."""
        inner = _Marks(word.text)
        for index, (slot, inner_slot) in enumerate(zip(word.places, inner.script.places, strict=True)):
            unsure = word.fixed is not None and index >= word.fixed
            if (
                unsure
                or inner_slot.parser
                or inner_slot.runs
                or inner_slot.escaped
                or inner_slot.quotes is Quotes.document
            ):
                _mark([slot], parser)
            else:
                slot.inner = inner_slot
        _mark(
            self._find_source_slots(Word(nested=word.nested, names=word.names | inner.parsed), positional=False), parser
        )
        self.parsed |= word.names | inner.parsed
        if any(map(_is_positional, word.names)):
            _mark(self.script.places, parser)
        if any(map(_is_positional, inner.parsed)):
            self._mark_words_as_code(arguments, parser)
        if _INPUT in inner.parsed:
            self._mark_stdin(command, parser)

    def _mark_script_file(self, command: Command, parser: str, operands: Sequence[Word]) -> None:
        """Handles a program that runs the file of its first operand, or else its input."""
        if not operands or operands[0].text in ("-", "/dev/stdin"):
            self._mark_stdin(command, parser)
            return
        for slot in self._find_source_slots(operands[0]):
            slot.runs = True
        if operands[0].text == "$_":  # as in: source <(echo ...)
            _mark(operands[0].nested, parser)
        self._mark_file_writers(command, operands[0])

    def _mark_stdin(self, command: Command, parser: str) -> None:
        self.parsed.add(_INPUT)
        self._mark_words_as_code(command.inputs, parser)
        for word in command.inputs:
            self._mark_file_writers(command, word)
        if command.piped:
            self._mark_earlier_commands(command, parser)

    def _mark_earlier_commands(self, command: Command, parser: str) -> None:
        """Marks all earlier commands, because any of them may be part of a pipeline or a group."""
        for other in self.script.commands:
            if other.start < command.start:
                self._mark_words_as_code([*other.words, *other.inputs], parser)

    def _mark_file_writers(self, runner: Command, file: Word) -> None:
        """Marks what earlier commands write to `file`, which `runner` runs."""
        parser = "the script that the command writes and runs"
        for command in self.script.commands:
            tees = command.words[1:] if command.words and _name(command.words[0]) == "tee" else []
            if command.start < runner.start and _name(file) in map(_name, (*command.outputs, *tees)):
                if command.piped or not command.words or command.words[0].text in ("}", "done", "fi"):
                    self._mark_earlier_commands(command, parser)
                self._mark_words_as_code([*command.words[len(tees) + 1 :], *command.inputs], parser)

    def _mark_words_as_code(self, words: Sequence[Word], parser: str) -> None:
        for word in words:
            self._mark_word_as_code(word, parser)

    def _mark_word_as_code(self, word: Word, parser: str) -> None:
        self.parsed |= word.names
        _mark(self._find_source_slots(word), parser)

    def _find_source_slots(self, word: Word, positional: bool = True) -> list[Place]:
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

    def _find_assignments(self, name: str) -> Iterator[Word]:
        """The words from which the variable may get its value."""
        for command in self.script.commands:
            texts = [word.text for word in command.words]
            if name in texts and "read" in texts:
                yield Word(nested=self.script.places)
            elif name in texts and {"for", "printf"} & set(texts):
                yield from command.words
            yield from (word for word in command.words if (match := _ASSIGNMENT.match(word.text)) and match[1] == name)


def _mark(slots: Sequence[Place], parser: str) -> None:
    for slot in slots:
        if slot.quotes is not Quotes.comment:
            slot.parser = slot.parser or parser
            slot.runs |= parser != _ARITHMETIC


def _name(word: Word) -> str:
    return PurePosixPath(word.text).name


def _is_positional(name: str) -> bool:
    return name in "123456789@*"


def _index(words: Sequence[Word], word: Word) -> int:
    return next(index for index, other in enumerate(words) if other is word)


def _has_code(words: Sequence[Word]) -> bool:
    return bool(words) and bool(re.fullmatch(r"-[a-z]*c", words[0].text))


def _operands(words: Sequence[Word]) -> list[Word]:
    """The words that are neither options nor the values of common options."""
    before = ["", *(word.text for word in words)]
    return [
        word
        for word, option in zip(words, before, strict=False)
        if not re.match(r"[-+].", word.text) and not re.fullmatch(r"[-+][a-z]*o|-[OWXFv]", option)
    ]


def _values(words: Sequence[Word], option: str) -> Iterator[Word]:
    """The words with the values of an option: ``-c CODE``, ``-cCODE`` or ``--wrap=CODE``."""
    for index, word in enumerate(words):
        if re.fullmatch(option, word.text):
            yield from words[index + 1 : index + 2]
        elif re.match(option, word.text):
            yield word
