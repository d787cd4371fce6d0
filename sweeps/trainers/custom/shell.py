"""Finds the quotes around each placeholder of a shell command, and the words of its commands.

It reads the syntax that dash and bash share. Where they may differ, it gives up (`ParsedShellScript.unknown`) and does
not guess.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum, auto

PLACEHOLDER_CHAR = "\0"  # stands for a placeholder, because no command can contain it
_WORD_SEPARATORS = " \t\n;&|<>()"
_REDIRECTION = re.compile(r"\d*(<<<|<<-|<<|>>|>&|<&|<>|>\||<(?!\()|>(?!\())[ \t]*")
_VARIABLE = re.compile(r"\$([A-Za-z_]\w*|[\d@*#?$!-])", re.ASCII)
_ENDS_WITH_A_NAME = re.compile(r"\$[A-Za-z_]\w*(\\\n)*\Z", re.ASCII)


class QuoteContext(Enum):
    none = auto()
    single = auto()
    double = auto()
    document = auto()  # a here-document
    comment = auto()


@dataclass(eq=False)
class PlaceholderSlot:
    """A placeholder at the index `at` of a command.

    joins: a value without quotes could become part of the syntax next to it, as in ``$NAME{x}`` or ``{x}>file``.
    escaped: it follows a backslash.
    parser: what reads the value as code, for messages; None if it is data.
    runs: the value can decide which code runs.
    inner: the same placeholder in the script of ``sh -c``.
    """

    at: int
    quotes: QuoteContext
    joins: bool = False
    escaped: bool = False
    parser: str | None = None
    runs: bool = False
    inner: PlaceholderSlot | None = None


@dataclass
class ShellWord:
    """A word without its quotes.

    places: the placeholders in `text`. nested: those in its command substitutions.
    names: the variables that it reads.
    fixed: the number of `places` before the first variable or substitution; None if there is neither.
    """

    text: str = ""
    places: list[PlaceholderSlot] = field(default_factory=list)
    nested: list[PlaceholderSlot] = field(default_factory=list)
    names: set[str] = field(default_factory=set)
    fixed: int | None = None


@dataclass
class SimpleShellCommand:
    """A simple command. inputs: its here-documents and other input. outputs: the files after ``>``."""

    start: int
    piped: bool = False
    words: list[ShellWord] = field(default_factory=list)
    inputs: list[ShellWord] = field(default_factory=list)
    outputs: list[ShellWord] = field(default_factory=list)


@dataclass
class _HereDocument:
    """A here-document whose text has not begun yet. delimiter: its indices in the script."""

    text: ShellWord
    end: str
    delimiter: range
    strips_tabs: bool


class ParsedShellScript:
    """A shell command with `PLACEHOLDER_CHAR` for each placeholder.

    arithmetic: the contents of ``$((...))``.
    edits: replacements for characters, by index. They keep the meaning, and let a variable follow at each placeholder.
    unknown: the index from which the results may be wrong, and the syntax there.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        self.places: list[PlaceholderSlot] = []
        self.commands: list[SimpleShellCommand] = []
        self.arithmetic: list[ShellWord] = []
        self.edits: dict[int, str] = {}
        self.unknown: tuple[int, str] | None = None
        self._position, self._end = 0, len(text)
        self._parse_commands(substituted=False)

    def _next_is(self, *starts: str) -> bool:
        return self.text.startswith(starts, self._position, self._end)

    def _find_or_end(self, text: str, start: int) -> int:
        index = self.text.find(text, start, self._end)
        return self._end if index < 0 else index

    def _mark_unknown_syntax(self, syntax: str) -> None:
        self.unknown = self.unknown or (self._position, syntax)

    @contextmanager
    def _limit_to(self, end: int) -> Iterator[None]:
        outer, self._end = self._end, end
        yield
        self._position, self._end = end, outer

    def _parse_commands(self, substituted: bool) -> None:
        """Reads commands to the end, or to the parenthesis that closes a substitution."""
        command = SimpleShellCommand(self._position)
        depth = 0
        documents = list[_HereDocument]()
        while self._position < self._end and not (substituted and depth == 0 and self._next_is(")")):
            if self._next_is(" ", "\t", "\\\n"):
                self._position += 2 if self._next_is("\\") else 1
            elif self._next_is("#"):
                self._parse_literal(ShellWord(), self._find_or_end("\n", self._position), QuoteContext.comment)
            elif self._next_is("(("):
                self._parse_arithmetic(ShellWord(), "()")
            elif redirection := _REDIRECTION.match(self.text, self._position, self._end):
                self._parse_redirection(redirection, command, documents)
            elif self._next_is(*"\n;&|()"):
                if self._next_is("||"):
                    operator = "||"
                elif self._next_is("|&"):
                    operator = "|&"
                else:
                    operator = self.text[self._position]
                self._position += len(operator)
                depth += {"(": 1, ")": -1}.get(operator, 0)
                while operator == "\n" and documents:
                    self._parse_here_document(documents.pop(0))
                piped = operator in ("|", "|&") or (command.piped and not command.words)
                self.commands.append(command)
                command = SimpleShellCommand(self._position, piped)
            else:
                command.words.append(self._parse_word())
                if substituted and command.words[-1].text == "case":  # its patterns end with a single parenthesis
                    self._mark_unknown_syntax("case inside $(...)")
        if documents:
            self._mark_unknown_syntax("a here-document without an end")
        self.commands.append(command)

    def _parse_redirection(
        self, match: re.Match[str], command: SimpleShellCommand, documents: list[_HereDocument]
    ) -> None:
        self._position = match.end()
        word = self._parse_word()
        if match[1] not in ("<<", "<<-"):
            (command.outputs if ">" in match[1] else command.inputs).append(word)
            return
        if word.places or word.fixed is not None or not word.text:
            self.unknown = self.unknown or (match.start(), "a here-document whose delimiter is not fixed")
        documents.append(_HereDocument(ShellWord(), word.text, range(match.end(), self._position), match[1] == "<<-"))
        command.inputs.append(documents[-1].text)

    def _parse_here_document(self, document: _HereDocument) -> None:
        last_line = re.compile(("^\t*" if document.strips_tabs else "^") + re.escape(document.end) + "$", re.MULTILINE)
        match = last_line.search(self.text, self._position, self._end)
        start = self._position
        end, after = match.span() if match else (self._end, self._end)
        if self.text[document.delimiter.start : document.delimiter.stop] == document.end:
            if self.text.endswith("\\\n", start, end):
                self._mark_unknown_syntax("a here-document that ends with a backslash")
            with self._limit_to(end):
                self._parse_expandable_text(document.text, QuoteContext.document)
        else:  # with quotes around the delimiter, the shell would not expand a variable
            if PLACEHOLDER_CHAR in self.text[start:end] and not re.fullmatch(r"\w[\w.-]*", document.end):
                self._mark_unknown_syntax(f"a here-document with the delimiter {document.end!r}")
            elif PLACEHOLDER_CHAR in self.text[start:end]:
                self.edits |= dict.fromkeys(document.delimiter, "") | {document.delimiter.start: document.end}
                self.edits |= {
                    index: f"\\{self.text[index]}" for index in range(start, end) if self.text[index] in "\\$`"
                }
            self._parse_literal(document.text, end, QuoteContext.document)
        self._position = after

    def _parse_word(self) -> ShellWord:
        word = ShellWord()
        while self._position < self._end and (self._next_is("<(", ">(") or not self._next_is(*_WORD_SEPARATORS)):
            if self._next_is("<(", ">("):
                self._parse_substitution(word)
            elif self._next_is("'", "$'"):
                dollar = self._next_is("$")
                end = self._find_or_end("'", self._position + 1 + dollar)
                if dollar and (PLACEHOLDER_CHAR in self.text[self._position : end] or self.text[end - 1] == "\\"):
                    self._mark_unknown_syntax("$'...'")
                self._position += 1 + dollar
                self._parse_literal(word, end, QuoteContext.single)
                self._position += 1
            elif self._next_is('"'):
                self._position += 1
                self._parse_expandable_text(word, QuoteContext.double)
                self._position += 1
            else:
                self._parse_word_part(word, QuoteContext.none)
        return word

    def _parse_literal(self, word: ShellWord, end: int, quotes: QuoteContext) -> None:
        """Reads text in which no character is special."""
        slots = [
            PlaceholderSlot(index, quotes)
            for index in range(self._position, end)
            if self.text[index] == PLACEHOLDER_CHAR
        ]
        self.places += slots
        word.places += slots
        word.text += self.text[self._position : end]
        self._position = end

    def _parse_expandable_text(self, word: ShellWord, quotes: QuoteContext) -> None:
        """Reads text in double quotes, or a here-document."""
        while self._position < self._end and not (quotes is QuoteContext.double and self._next_is('"')):
            self._parse_word_part(word, quotes)

    def _parse_word_part(self, word: ShellWord, quotes: QuoteContext) -> None:
        """Reads a character, a placeholder or an expansion."""
        if self._next_is(PLACEHOLDER_CHAR, f"\\{PLACEHOLDER_CHAR}"):
            self._parse_placeholder(word, quotes)
        elif self._next_is("\\"):
            following = self.text[self._position + 1 : min(self._position + 2, self._end)]
            escapes = quotes is QuoteContext.none or following in (
                '\\$`\n"' if quotes is QuoteContext.double else "\\$`\n"
            )
            if following != "\n":  # a backslash before a newline only continues the line
                word.text += following if escapes else f"\\{following}"
            self._position += 2
        elif self._next_is("$((", "$["):
            self._position += 1
            self._parse_arithmetic(word, "()" if self._next_is("(") else "[]")
        elif self._next_is("$(", "`"):
            self._parse_substitution(word)
        elif variable := _VARIABLE.match(self.text, self._position, self._end):
            word.names.add(variable[1])
            _add_expansion(word, variable[0])
            self._position = variable.end()
        else:
            if self._next_is("$\\\n", "${", f"${PLACEHOLDER_CHAR}"):
                self._mark_unknown_syntax("a $ without a name")
            word.text += self.text[self._position]
            self._position += 1

    def _parse_placeholder(self, word: ShellWord, quotes: QuoteContext) -> None:
        bare = quotes is QuoteContext.none
        escaped = self._next_is("\\")
        if escaped:  # in quotes, a backslash before an ordinary character stays
            self.edits[self._position] = "" if bare else "\\\\"
            if not bare:
                word.text += "\\"
        after_name = bool(_ENDS_WITH_A_NAME.search(self.text, 0, self._position))
        self._position += 2 if escaped else 1
        joins = after_name or escaped or (bare and (self._next_is("<", ">") or "{" in word.text))
        slot = PlaceholderSlot(self._position - 1, quotes, joins, escaped)
        self.places.append(slot)
        word.places.append(slot)
        word.text += PLACEHOLDER_CHAR

    def _parse_substitution(self, word: ShellWord) -> None:
        first_slot, first_command = len(self.places), len(self.commands)
        if self._next_is("`"):
            end = self._find_or_end("`", self._position + 1)
            if re.search(r"\\|<<", self.text[self._position : end]):  # backslashes are read twice there
                self._mark_unknown_syntax("backticks with a backslash or a here-document")
            self._position += 1
            with self._limit_to(end):
                self._parse_commands(substituted=False)
        else:
            self._position += 2
            self._parse_commands(substituted=True)
        self._position += 1
        word.nested += self.places[first_slot:]
        for command in self.commands[first_command:]:
            word.names.update(*(inner_word.names for inner_word in (*command.words, *command.inputs)))
        _add_expansion(word, "$_")

    def _parse_arithmetic(self, word: ShellWord, brackets: str) -> None:
        inside, depth = ShellWord(), 0
        while self._position < self._end and (depth or not inside.text):
            if self._next_is(*"'\"#"):
                self._mark_unknown_syntax("arithmetic with quotes")
            depth += self._next_is(brackets[0]) - self._next_is(brackets[1])
            self._parse_word_part(inside, QuoteContext.double)
        self.arithmetic.append(inside)
        _add_expansion(word, "$_")


def _add_expansion(word: ShellWord, text: str) -> None:
    word.text += text
    if word.fixed is None:
        word.fixed = len(word.places)
