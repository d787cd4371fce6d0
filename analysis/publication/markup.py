"""Escapes text for LaTeX, and for Markdown that GitHub shows, so that names appear as they were written."""

import re
import unicodedata
from itertools import groupby

from minrl.core.escapes import escape_markdown
from minrl.core.terminal import escape_controls

# GitHub finds mentions, issue numbers, emoji and addresses after it has parsed the text. A comment splits them.
_AUTOLINK_START = re.compile(
    r"(?<![A-Za-z0-9])@(?=\w)|@(?=[\w-]+\.[A-Za-z])|#(?=\d)|GH-(?=\d)|:(?=//|[\w+-]+:)|\bwww(?=\.)", re.IGNORECASE
)
_BLOCK_START = re.compile(r"^(\d+(?=[.)](?: |$))|(?=#|[-+]+(?: |$)))")  # starts a list, a heading or a rule

_ASCII_ESCAPES = {
    **{char: f"\\{char}" for char in "_%&#${}"},
    **{char: f"{{{char}}}" for char in "[]*"},  # after \\ they would be its arguments
    "\\": r"\textbackslash{}",
    "^": r"\textasciicircum{}",
    "~": r"\textasciitilde{}",
    "`": r"\textasciigrave{}",
    "<": r"\textless{}",
    ">": r"\textgreater{}",
    "|": r"\textbar{}",
    '"': r"\texttt{\char34}",
}
_LETTERS = {"ß": "ss", "æ": "ae", "Æ": "AE", "œ": "oe", "Œ": "OE", "ø": "o", "Ø": "O", "ł": "l", "Ł": "L"}
_ACCENTS = dict(
    zip("\u0300\u0301\u0302\u0303\u0304\u0306\u0307\u0308\u030a\u030b\u030c\u0327", "`'^~=u.\"rHvc", strict=True)
)
_GREEK = (
    "alpha beta gamma delta epsilon zeta eta theta iota kappa lambda mu nu xi pi rho sigma tau upsilon phi chi psi "
    "omega Gamma Delta Theta Lambda Xi Pi Sigma Upsilon Phi Psi Omega"
)
_MATH = {
    **{
        unicodedata.lookup(f"GREEK {'SMALL' if name.islower() else 'CAPITAL'} LETTER {name.replace('mbd', 'md')}"): name
        for name in _GREEK.split()
    },
    "±": "pm",
    "\N{MULTIPLICATION SIGN}": "times",
    "→": "rightarrow",
    "≤": "leq",
    "≥": "geq",
    "\N{MICRO SIGN}": "mu",
}
_COMMANDS = {
    **_ASCII_ESCAPES,
    **{char: f"\\{name}{{}}" for char, name in _LETTERS.items()},
    **{char: f"$\\{name}$" for char, name in _MATH.items()},
    "\N{MINUS SIGN}": "$-$",
    "\N{LEFT DOUBLE QUOTATION MARK}": r"\textquotedblleft{}",
    "\N{RIGHT DOUBLE QUOTATION MARK}": r"\textquotedblright{}",
    "\N{EN DASH}": "--{}",
    "\N{EM DASH}": "---{}",
}
_LIGATURE = "-',"  # two of them become another character

UNICODE_MACRO = r"\minrlunicode"
_MACRO_DEFINITION = (
    "% pdflatex prints code points for letters that it lacks. XeLaTeX and LuaLaTeX print the letters of your font.\n"
    rf"\providecommand{{{UNICODE_MACRO}}}[2]{{\ifdefined\Umathchar#1\else#2\fi}}%"
)


def escape_github_markdown(text: str) -> str:
    """Escapes Markdown, and keeps the text from starting a list, a formula or a link, or mentioning a user."""
    escaped = _AUTOLINK_START.sub(r"\g<0><!-- -->", escape_markdown(text)).replace("$", r"<span>\$</span>")
    return _BLOCK_START.sub(r"\1\\", escaped, count=1)


def escape_latex(text: str) -> str:
    """Escapes text for LaTeX. It needs no package, but pass the whole file to `prepend_latex_macros`."""
    normalized = unicodedata.normalize("NFC", escape_controls(" ".join(text.split())))
    translations = [
        (char, f"{char}{{}}" if char == next_char and char in _LIGATURE else _char_to_latex(char))
        for char, next_char in zip(normalized, f"{normalized[1:]} ", strict=False)
    ]
    parts = []
    for has_command, group in groupby(translations, key=lambda pair: bool(pair[1])):
        characters, commands = zip(*group, strict=True)
        code_points = " ".join(f"U+{ord(char):04X}" for char in characters)
        parts.append(
            "".join(commands) if has_command else f"{UNICODE_MACRO}{{{''.join(characters)}}}{{[{code_points}]}}"
        )
    return "".join(parts)


def _char_to_latex(character: str) -> str:
    """The LaTeX for one character; "" if pdflatex has none without further packages."""
    if character in _COMMANDS or character.isascii():
        return _COMMANDS.get(character, character)
    letter, *accents = list(unicodedata.normalize("NFD", character))
    is_latin = letter.isascii() and letter.isalpha() and len(accents) == 1 and accents[0] in _ACCENTS
    return f"\\{_ACCENTS[accents[0]]}{{{letter}}}" if is_latin else ""


def prepend_latex_macros(latex: str) -> str:
    """Prepends the definition of the macro for Unicode letters, if the text uses it."""
    return f"{_MACRO_DEFINITION}\n{latex}" if UNICODE_MACRO in latex else latex
