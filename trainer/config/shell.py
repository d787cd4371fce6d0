"""Finds the quotes around each placeholder of a shell command, and the words of its commands.

It reads the syntax that dash and bash share. Where they may differ, it gives up (`Script.unknown`) and does not guess.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto

HOLE = "\0"  # stands for a placeholder, because no command can contain it
_ENDS_A_WORD = " \t\n;&|<>()"
_REDIRECTION = re.compile(r"\d*(<<<|<<-|<<|>>|>&|<&|<>|>\||<(?!\()|>(?!\())[ \t]*")
_VARIABLE = re.compile(r"\$([A-Za-z_]\w*|[\d@*#?$!-])", re.ASCII)
_ENDS_WITH_A_NAME = re.compile(r"\$[A-Za-z_]\w*(\\\n)*\Z", re.ASCII)


class Quotes(Enum):
    none = auto()
    single = auto()
    double = auto()
    document = auto()  # a here-document
    comment = auto()


@dataclass(eq=False)
class Place:
    """A placeholder at the index `at` of a command.

    joins: a value without quotes could become part of the syntax next to it, as in ``$NAME{x}`` or ``{x}>file``.
    escaped, after_name: it follows a backslash, or ``$NAME``.
    parser: what reads the value as code, for messages; None if it is data.
    runs: the value can decide which code runs.
    inner: the same placeholder in the script of ``sh -c``.
    """

    at: int
    quotes: Quotes
    joins: bool = False
    escaped: bool = False
    after_name: bool = False
    parser: str | None = None
    runs: bool = False
    inner: Place | None = None


@dataclass
class Word:
    """A word without its quotes.

    places: the placeholders in `text`. nested: those in its command substitutions.
    names: the variables that it reads.
    fixed: the number of `places` before the first variable or substitution; None if there is neither.
    """

    text: str = ""
    places: list[Place] = field(default_factory=list)
    nested: list[Place] = field(default_factory=list)
    names: set[str] = field(default_factory=set)
    fixed: int | None = None


@dataclass
class Command:
    """A simple command. inputs: its here-documents and other input. outputs: the files after ``>``."""

    start: int
    piped: bool = False
    words: list[Word] = field(default_factory=list)
    inputs: list[Word] = field(default_factory=list)
    outputs: list[Word] = field(default_factory=list)


@dataclass
class _Document:
    """A here-document whose text has not begun yet. delimiter: its indices in the script."""

    text: Word
    end: str
    delimiter: range
    strips_tabs: bool


class Script:
    """A shell command with `HOLE` for each placeholder.

    arithmetic: the contents of ``$((...))``.
    edits: replacements for characters, by index. They keep the meaning, and let a variable follow at each placeholder.
    unknown: the index from which the results may be wrong, and the syntax there.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self.places: list[Place] = []
        self.commands: list[Command] = []
        self.arithmetic: list[Word] = []
        self.edits: dict[int, str] = {}
        self.unknown: tuple[int, str] | None = None
        self._at, self._end = 0, len(text)
        self._commands(substituted=False)

    def _next(self, *starts: str) -> bool:
        return self.text.startswith(starts, self._at, self._end)

    def _find(self, text: str, start: int) -> int:
        found = self.text.find(text, start, self._end)
        return self._end if found < 0 else found

    def _give_up(self, syntax: str) -> None:
        self.unknown = self.unknown or (self._at, syntax)

    @contextmanager
    def _until(self, end: int) -> Iterator[None]:
        outer, self._end = self._end, end
        yield
        self._at, self._end = end, outer

    def _commands(self, substituted: bool) -> None:
        """Reads commands to the end, or to the parenthesis that closes a substitution."""
        command = Command(self._at)
        depth = 0
        documents = list[_Document]()
        while self._at < self._end and not (substituted and depth == 0 and self._next(")")):
            if self._next(" ", "\t", "\\\n"):
                self._at += 2 if self._next("\\") else 1
            elif self._next("#"):
                self._literal(Word(), self._find("\n", self._at), Quotes.comment)
            elif self._next("(("):
                self._arithmetic(Word(), "()")
            elif redirection := _REDIRECTION.match(self.text, self._at, self._end):
                self._redirection(redirection, command, documents)
            elif self._next(*"\n;&|()"):
                if self._next("||"):
                    mark = "||"
                elif self._next("|&"):
                    mark = "|&"
                else:
                    mark = self.text[self._at]
                self._at += len(mark)
                depth += {"(": 1, ")": -1}.get(mark, 0)
                while mark == "\n" and documents:
                    self._document(documents.pop(0))
                piped = mark in ("|", "|&") or (command.piped and not command.words)
                self.commands.append(command)
                command = Command(self._at, piped)
            else:
                command.words.append(self._word())
                if substituted and command.words[-1].text == "case":  # its patterns end with a single parenthesis
                    self._give_up("case inside $(...)")
        if documents:
            self._give_up("a here-document without an end")
        self.commands.append(command)

    def _redirection(self, found: re.Match[str], command: Command, documents: list[_Document]) -> None:
        self._at = found.end()
        word = self._word()
        if found[1] not in ("<<", "<<-"):
            (command.outputs if ">" in found[1] else command.inputs).append(word)
            return
        if word.places or word.fixed is not None or not word.text:
            self.unknown = self.unknown or (found.start(), "a here-document whose delimiter is not fixed")
        documents.append(_Document(Word(), word.text, range(found.end(), self._at), found[1] == "<<-"))
        command.inputs.append(documents[-1].text)

    def _document(self, document: _Document) -> None:
        last_line = re.compile(("^\t*" if document.strips_tabs else "^") + re.escape(document.end) + "$", re.MULTILINE)
        found = last_line.search(self.text, self._at, self._end)
        start = self._at
        end, after = found.span() if found else (self._end, self._end)
        if self.text[document.delimiter.start : document.delimiter.stop] == document.end:
            if self.text.endswith("\\\n", start, end):
                self._give_up("a here-document that ends with a backslash")
            with self._until(end):
                self._expanded(document.text, Quotes.document)
        else:  # with quotes around the delimiter, the shell would not expand a variable
            if HOLE in self.text[start:end] and not re.fullmatch(r"\w[\w.-]*", document.end):
                self._give_up(f"a here-document with the delimiter {document.end!r}")
            elif HOLE in self.text[start:end]:
                self.edits |= dict.fromkeys(document.delimiter, "") | {document.delimiter.start: document.end}
                self.edits |= {at: f"\\{self.text[at]}" for at in range(start, end) if self.text[at] in "\\$`"}
            self._literal(document.text, end, Quotes.document)
        self._at = after

    def _word(self) -> Word:
        word = Word()
        while self._at < self._end and (self._next("<(", ">(") or not self._next(*_ENDS_A_WORD)):
            if self._next("<(", ">("):
                self._substitution(word)
            elif self._next("'", "$'"):
                dollar = self._next("$")
                end = self._find("'", self._at + 1 + dollar)
                if dollar and (HOLE in self.text[self._at : end] or self.text[end - 1] == "\\"):
                    self._give_up("$'...'")
                self._at += 1 + dollar
                self._literal(word, end, Quotes.single)
                self._at += 1
            elif self._next('"'):
                self._at += 1
                self._expanded(word, Quotes.double)
                self._at += 1
            else:
                self._part(word, Quotes.none)
        return word

    def _literal(self, word: Word, end: int, quotes: Quotes) -> None:
        """Reads text in which no character is special."""
        places = [Place(at, quotes) for at in range(self._at, end) if self.text[at] == HOLE]
        self.places += places
        word.places += places
        word.text += self.text[self._at : end]
        self._at = end

    def _expanded(self, word: Word, quotes: Quotes) -> None:
        """Reads text in double quotes, or a here-document."""
        while self._at < self._end and not (quotes is Quotes.double and self._next('"')):
            self._part(word, quotes)

    def _part(self, word: Word, quotes: Quotes) -> None:
        """Reads a character, a placeholder or an expansion."""
        if self._next(HOLE, f"\\{HOLE}"):
            self._hole(word, quotes)
        elif self._next("\\"):
            following = self.text[self._at + 1 : min(self._at + 2, self._end)]
            escapes = quotes is Quotes.none or following in ('\\$`\n"' if quotes is Quotes.double else "\\$`\n")
            if following != "\n":  # a backslash before a newline only continues the line
                word.text += following if escapes else f"\\{following}"
            self._at += 2
        elif self._next("$((", "$["):
            self._at += 1
            self._arithmetic(word, "()" if self._next("(") else "[]")
        elif self._next("$(", "`"):
            self._substitution(word)
        elif variable := _VARIABLE.match(self.text, self._at, self._end):
            word.names.add(variable[1])
            _add_expansion(word, variable[0])
            self._at = variable.end()
        else:
            if self._next("$\\\n", "${", f"${HOLE}"):
                self._give_up("a $ without a name")
            word.text += self.text[self._at]
            self._at += 1

    def _hole(self, word: Word, quotes: Quotes) -> None:
        bare = quotes is Quotes.none
        escaped = self._next("\\")
        if escaped:  # in quotes, a backslash before an ordinary character stays
            self.edits[self._at] = "" if bare else "\\\\"
            if not bare:
                word.text += "\\"
        after_name = bool(_ENDS_WITH_A_NAME.search(self.text, 0, self._at))
        self._at += 2 if escaped else 1
        joins = after_name or escaped or (bare and (self._next("<", ">") or "{" in word.text))
        place = Place(self._at - 1, quotes, joins, escaped, after_name and not escaped)
        self.places.append(place)
        word.places.append(place)
        word.text += HOLE

    def _substitution(self, word: Word) -> None:
        places, commands = len(self.places), len(self.commands)
        if self._next("`"):
            end = self._find("`", self._at + 1)
            if re.search(r"\\|<<", self.text[self._at : end]):  # backslashes are read twice there
                self._give_up("backticks with a backslash or a here-document")
            self._at += 1
            with self._until(end):
                self._commands(substituted=False)
        else:
            self._at += 2
            self._commands(substituted=True)
        self._at += 1
        word.nested += self.places[places:]
        for command in self.commands[commands:]:
            word.names.update(*(each.names for each in (*command.words, *command.inputs)))
        _add_expansion(word, "$_")

    def _arithmetic(self, word: Word, brackets: str) -> None:
        inside, depth = Word(), 0
        while self._at < self._end and (depth or not inside.text):
            if self._next(*"'\"#"):
                self._give_up("arithmetic with quotes")
            depth += self._next(brackets[0]) - self._next(brackets[1])
            self._part(inside, Quotes.double)
        self.arithmetic.append(inside)
        _add_expansion(word, "$_")


def _add_expansion(word: Word, text: str) -> None:
    word.text += text
    if word.fixed is None:
        word.fixed = len(word.places)
