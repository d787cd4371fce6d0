r"""Rewrites mathematics to one spelling: LaTeX with few commands, and no spacing or decoration. Pure.

The result is for the other modules here and for Math-Verify's parser, which knows no sizing commands, no fractions
without braces and no characters beyond ASCII. The meaning of a text never changes.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Callable
from functools import lru_cache

_SUPERSCRIPTS = dict(zip("⁰¹²³⁴⁵⁶⁷⁸⁹⁻⁺", "0123456789-+", strict=True))
_CHARACTERS = {
    "−": "-", "–": "-", "—": "-", "‐": "-", "‑": "-", "×": r"\times ", "·": r"\cdot ", "⋅": r"\cdot ", "∙": r"\cdot ",
    "÷": r"\div ", "∕": "/", "⁄": "/", "π": r"\pi ", "∞": r"\infty ", "≤": r"\le ", "⩽": r"\le ", "≥": r"\ge ",
    "⩾": r"\ge ", "≠": r"\ne ", "≈": r"\approx ", "±": r"\pm ", "∓": r"\mp ", "∪": r"\cup ", "∩": r"\cap ",
    "∈": r"\in ", "∅": r"\emptyset ", "ℝ": r"\mathbb{R}", "°": r"^\circ ", "º": r"^\circ ", "′": "'", "″": "''",
    "’": "'", "‘": "'", "“": '"', "”": '"', "…": r"\dots ", "⋯": r"\dots ", "，": ",", "；": ";", "：": ":",
    "（": "(", "）": ")", "【": "[", "】": "]", "。": ".", "％": "%", "＝": "=", "＋": "+", "＜": "<", "＞": ">",
    **dict.fromkeys("«»「」„", '"'),
    "￥": "¥", "＄": "$", "－": "-", "／": "/", "．": ".",
    "⟨": r"\langle ", "⟩": r"\rangle ", "\u00a0": " ", "\u2009": " ", "\u202f": " ",
    "\u2008": " ", "\u2005": " ", "\u2006": " ", "\u200a": " ", "\u200b": "", "\ufeff": "", "\u2061": "", "\u2062": "",
    **{chr(ord("０") + digit): str(digit) for digit in range(10)},
    **{chr(0x1D7CE + at): str(at % 10) for at in range(50)},  # digits in five mathematical fonts
}  # fmt: skip
_GREEK = (
    "alpha beta gamma delta epsilon zeta eta theta iota kappa lambda mu nu xi omicron pi rho  sigma tau upsilon phi "
    "chi psi omega"
)  # in the order of their characters, with a gap for the final sigma
_CHARACTERS |= {
    chr(0x3B1 + at): rf"\{name} " for at, name in enumerate(_GREEK.split(" ")) if name and name != "omicron"
}
_VULGAR = re.compile(r"(?<!\d)(\d*)\s*([¼½¾⅐-⅞])")
_ROOT = re.compile(r"([√∛])\s*(\(|\d+(?:\.\d+)?|[A-Za-z])?")

# Replaced wherever they occur, in this order.
_REPLACED: tuple[tuple[str, str | Callable[[re.Match[str]], str]], ...] = (
    (r",\\!\s*", ","),
    (r"\\(?:mathtt|mathnormal|emph|textnormal|textup|textsl|textsc|textmd)\s*\{", r"\\mathrm{"),
    (r"\\mathbb\s*\{\s*(\d+)\s*\}|^\\rm\s+([\d.]+)$", r"\1\2"),
    (r"\{\s*\\(?:rm|text)\s+([^{}]*)\}|\\mathrm\s+([a-zA-Z\d])(?![a-zA-Z])", r"\\mathrm{\1\2}"),
    (r"\\(?:text|mathrm)\s*\{\s*([eixyz]|[\d.,+\-/ ]*\d|\\pi)\s*\}(?!\s*_)", r" \1 "),  # never a unit
    (r"\\(?:large|Large|LARGE|huge|Huge|small|normalsize|bf|it|tt|sf)(?![a-zA-Z])", " "),
    (r"\\(?:textcolor|colorbox|color)\s*\{#?\w+\}", " "),
    (r"\{([^{}]*?)\\over(?![a-z])([^{}]*)\}", r"\\frac{\1}{\2}"),
    (r"(?<![^{}\s])\{?([^{}\s]+)\s*\\choose(?![a-z])\s*([^{}\s]+)\}?", r"\\binom{\1}{\2}"),
    (r"_\s*\{\s*\(\s*(\d+)\s*\)\s*\}|_\s*\{\s*\\text\s*\{\s*(?:base)?\s*(\d+)\s*\}\s*\}",
     lambda found: f"_{{{found[1] or found[2]}}}"),
    (r"\\(text|mathrm)\s*\{((?:[^{}]|\{[^{}]*\})*)\}",
     lambda found: rf"\{found[1]}{{{re.sub('[{}]', '', found[2])}}}" if "{-" in found[2] else found[0]),
    (r"\\pounds(?![a-z])", "£"),
    (r"\\euro(?![a-z])", "€"),
    (r"\\!|\\limits(?![a-zA-Z])|\\nolimits(?![a-zA-Z])|\\displaystyle(?![a-zA-Z])|\\textstyle(?![a-zA-Z])", ""),
    (r"(?<!\\)\\[,;:> ]|~|\\q?quad(?![a-zA-Z])|\\(?:thin|med|thick)space(?![a-zA-Z])|\\hfill(?![a-zA-Z])", " "),
    (r"\\[hv]space\*?\{[^{}]*\}|\\phantom\{[^{}]*\}|\\label\{[^{}]*\}", " "),
    (r"\{,\}", ","),
    (r"\\(?:left|right)\s*\.(?!\d)|\\(?:left|right|[bB]ig{1,2}[lrm]?)(?![a-zA-Z])\s*", ""),
    (r"\\[dtc]frac(?![a-z])", r"\\frac"),
    (r"\\[dt]binom(?![a-z])", r"\\binom"),
    (r"\\l[td]?ots(?![a-z])|\\c?dots[cbmio]?(?![a-z])|\\ldots(?![a-z])|\.(?:\s?\.){2,}", r"\\dots "),
    (r"\\leqslant(?![a-z])|\\leq{1,2}(?![a-z])", r"\\le "),
    (r"\\geqslant(?![a-z])|\\geq{1,2}(?![a-z])", r"\\ge "),
    (r"!=", r"\\ne "),
    (r"<=", r"\\le "),
    (r">=", r"\\ge "),
    (r"\\lt(?![a-z])", "<"),
    (r"\\gt(?![a-z])", ">"),
    (r"\\neq(?![a-z])", r"\\ne "),
    (r"\\(?:simeq|cong|thickapprox|doteq)(?![a-z])", r"\\approx "),
    (r"\\colon(?![a-z])", ":"),
    (r"\\(?:lbrace|\{)", r"\\{"),
    (r"\\(?:rbrace|\})", r"\\}"),
    (r"\\[lr]vert(?![a-z])|\\vert(?![a-z])", "|"),
    (r"\\mid(?![a-z])", "|"),
    (r"\\[lr]brack(?![a-z])", lambda found: "[" if "lbrack" in found[0] else "]"),
    (r"\\varnothing(?![a-z])", r"\\emptyset "),
    (r"\\mathbb\{?\s*R\s*\}?|\\R(?![a-zA-Z])|\\Reals?(?![a-zA-Z])", r"\\mathbb{R}"),
    (r"\^\s*\{\s*\\circ\s*\}|\^\s*\\circ(?![a-z])|\\degrees?(?![a-z])|\\textdegree(?![a-z])", r"^\\circ "),
    (r"\^\s*\{\s*((?:\\prime\s*)+)\}", lambda found: "'" * found[1].count("prime")),
    (r"\^\s*\\prime(?![a-z])", "'"),
    (r"\\%", "%"),
    (r"\\#", "#"),
    (r"\\&", "&"),
    (r"\\_", "_"),
    (r"\\ast(?![a-z])", r"\\cdot "),
    (r"(?<![a-zA-Z\\])(?:np|math|sp|sympy)\.(?=[a-z])", ""),
    (r"\*\*", "^"),
    (r"\*", r"\\cdot "),
    (r"\\var(?=(?:epsilon|theta|phi|rho|sigma)(?![a-z]))", r"\\"),
    (r"\\arc(sin|cos|tan|cot|sec|csc)h(?![a-z])|\\operatorname\{ar[c]?(sin|cos|tan|cot|sec|csc)h\}",
     lambda found: rf"\ar{found[1] or found[2]}h "),
    (r"\\operatorname\*?\{(arc(?:sin|cos|tan|cot|sec|csc)|log|ln|exp|max|min|sin|cos|tan|cot|sec|csc)\}", r"\\\1 "),
    (r"(?<![a-zA-Z\\])(?:a(sin|cos|tan)|arc(sin|cos|tan))(?=\s*[({])", lambda found: rf"\arc{found[1] or found[2]} "),
    (r"(?<![a-zA-Z\\])(sin|cos|tan|ln|log|exp|sqrt|pi|infty|theta|alpha|beta)(?![a-zA-Z])", r"\\\1 "),
    (r"(?<![a-zA-Z\\])(cot|sec|csc)(?=\s*[(^])", r"\\\1 "),
    (r"(?<![a-zA-Z\\])(?:infinity|inf|oo)(?![a-zA-Z])", r"\\infty "),
    (r"\\(text|textbf|textit|textrm|textsf|texttt|mbox|hbox|mathrm|mathsf|rm|operatorname\*?)\s*\{",
     lambda found: "\\mathrm{" if found[1] in ("mathrm", "mathsf", "rm") else "\\text{"),
    (r"\\text\{\s*([^{}]*\d[^{}]*?)\s*\}\s*$|^\s*\\text\{\s*([^{}]*\d[^{}]*?)\s*\}(?=\s*_)",
     lambda found: found[0] if found.start() else found[1] or found[2]),
    (r"(?<=[0-9A-F])\s*(?:\\text\{\s*)?\(?\s*(?:in )?base\s*\}?[- ]?(\d+)\s*\)?\s*\}?", r"_{\1}"),
)  # fmt: skip
_PATTERNS = [(re.compile(pattern), replacement) for pattern, replacement in _REPLACED]
_UNWRAPPED = re.compile(
    r"\\(?:mathbf|mathit|mathcal|boldsymbol|bm|vec|overrightarrow|underline|boxed|fbox|ensuremath|pmb)\s*\{"
)
_TEXT = re.compile(r"\\(?:text|mathrm)\s*\{([^{}]*)\}")
_BARE_ARGUMENT = r"(\\[a-zA-Z]+|\w)"
_FRACTION = re.compile(r"\\frac\s*(?:\{|" + _BARE_ARGUMENT + r")")
_SQRT = re.compile(r"\\sqrt\s*(\[[^\[\]]*\])?\s*" + _BARE_ARGUMENT)
_POWER_OF_BRACKET = re.compile(r"\^\s*\(")
_SQRT_OF_BRACKET = re.compile(r"\\sqrt\s*\(")
_E_NOTATION = re.compile(r"(?<![a-zA-Z\d.])(\d+(?:\.\d*)?|\.\d+)[eE]([+-]?\d+)(?![\d.]*[a-zA-Z{])")
_QUOTES = (*((quote, quote) for quote in ('"', "'", "`", "**", "*", "__")), ("``", "''"), ("`", "'"))
_QUOTED_TEXT = re.compile(r"""\\text\s*\{\s*((?:"|``)[^{}]*(?:"|''))\s*\}""")
_LAYOUT = re.compile(
    r"\\begin\{(align(?:ed)?\*?|gather(?:ed)?\*?|equation\*?|split|cases|array)\}(?:\{[lcr| ]*\})?(.*)\\end\{\1\}",
    re.DOTALL,
)
_AROUND = (("$$", "$$"), ("$", "$"), (r"\(", r"\)"), (r"\[", r"\]"))


@lru_cache(maxsize=4096)  # the same text is read as an answer, as a number and as words
def clean(text: str) -> str:
    r"""`text` in one spelling: no spacing or sizing commands, plain ASCII, ``\frac{a}{b}``, ``\text{}``, ``\$``."""
    text = _without_layout(_without_frame(_ascii(text).strip()))
    for pattern, replacement in _PATTERNS:
        text = pattern.sub(replacement, text)
    text = _unwrapped(text)
    text = _braced(text)
    text = re.sub(r"\s+", " ", text).strip()
    return text.rstrip(" ,;").removesuffix(".").rstrip() if not text.endswith(r"\dots") else text


def without_text(text: str) -> str:
    r"""`text` with the content of ``\text{}`` and ``\mathrm{}`` as plain words."""
    return _TEXT.sub(r" \1 ", text)


def group_end(text: str, start: int) -> int | None:
    r"""The index after the brace that closes the one at `start`; None if it is not closed. ``\{`` does not count."""
    depth, at = 0, start
    while at < len(text):
        if text[at] == "\\":
            at += 2
            continue
        depth += (text[at] == "{") - (text[at] == "}")
        at += 1
        if depth == 0:
            return at
    return None


def split_top(text: str, separator: re.Pattern[str]) -> list[str]:
    """`text` split where `separator` matches outside of all brackets. The parts are stripped."""
    if separator.search(text) is None:
        return [text.strip()]
    parts, begin, at, depth = list[str](), 0, 0, 0
    while at < len(text):
        if depth == 0 and (found := separator.match(text, at)) and found.end() > at:
            parts.append(text[begin:at].strip())
            begin = at = found.end()
            continue
        if text[at] == "\\" and at + 1 < len(text):
            named = re.match(r"\\(?:langle|rangle|lfloor|rfloor|lceil|rceil|begin|end)(?![a-zA-Z])|\\[{}]", text[at:])
            word = named[0] if named else text[at : at + 2]
            depth += (word in _OPENING) - (word in _CLOSING)
            at += len(word)
            continue
        depth = max(0, depth + (text[at] in "([{") - (text[at] in ")]}"))
        at += 1
    return [*parts, text[begin:].strip()]


_OPENING = (r"\langle", r"\lfloor", r"\lceil", r"\begin", r"\{")
_CLOSING = (r"\rangle", r"\rfloor", r"\rceil", r"\end", r"\}")


def _ascii(text: str) -> str:
    """`text` in ASCII. Superscripts are replaced first, because their digits would join the others: 5² is not 52."""
    text = re.sub("[" + "".join(_SUPERSCRIPTS) + "]+", _superscript, text)
    text = _VULGAR.sub(_vulgar, text)
    text = _ROOT.sub(lambda found: ("\\sqrt" if found[1] == "√" else "\\sqrt[3]") + _argument(found[2]), text)
    return "".join(_CHARACTERS.get(character, character) for character in unicodedata.normalize("NFC", text))


def _superscript(found: re.Match[str]) -> str:
    return "^{" + "".join(_SUPERSCRIPTS[character] for character in found[0]) + "}"


def _vulgar(found: re.Match[str]) -> str:
    over, _, under = unicodedata.normalize("NFKC", found[2]).partition("\u2044")
    return rf"{found[1]}\frac{{{over}}}{{{under}}}"


def _argument(text: str | None) -> str:
    if not text:
        return ""
    if text == "(":
        return "("
    return f"{{{text}}}"


def _without_frame(text: str) -> str:
    r"""`text` without the dollar signs around formulas. One before an amount is a currency, and stays as ``\$``."""
    quoted = _QUOTED_TEXT.sub(r"\1", text) if _QUOTED_TEXT.fullmatch(text) else text.removesuffix(".")
    for left, right in _QUOTES:
        inner = quoted[len(left) : -len(right)]
        if quoted.startswith(left) and quoted.endswith(right) and inner.strip() and left not in inner:
            return _without_frame(inner.strip())
    text = text.rstrip(" .,;") if text.rstrip(" .,;").endswith("$") else text
    for left, right in _AROUND:
        inner = text[len(left) : len(text) - len(right)]
        if text.startswith(left) and text.endswith(right) and len(text) > len(left + right) and left not in inner:
            return inner.removesuffix("\\") if right == "$" and inner.endswith("\\") else inner.strip()
    bare = re.sub(r"\\\$", "", text)
    if bare.count("$") == 1 and (amount := re.match(r"(-?\s*)\$\s*(?=[\d.])", bare)):
        return text.replace(amount[0], amount[1] + "\\$", 1)
    return re.sub(r"(?<!\\)\$", " ", text)


def _without_layout(text: str) -> str:
    """The content of an environment that only arranges one value or some equations. Matrices and cases stay."""
    found = _LAYOUT.fullmatch(text)
    if found is None:
        return text
    rows = [re.sub(r"&?\s*=\s*&?", " = ", row).strip(" \n,") for row in found[2].split("\\\\")]
    rows = [row for row in rows if row]
    if any("&" in row or (len(rows) > 1 and "=" not in row) for row in rows):
        return text
    return "".join(row if place == 0 or row.startswith("=") else f", {row}" for place, row in enumerate(rows))


def _unwrapped(text: str) -> str:
    r"""`text` with ``\mathbf{x}`` and similar commands replaced by their content."""
    while found := _UNWRAPPED.search(text):
        end = group_end(text, found.end() - 1)
        if end is None:
            return text
        text = f"{text[: found.start()]} {text[found.end() : end - 1]} {text[end:]}"
    return text


def _braced(text: str) -> str:
    r"""`text` with braces around the arguments of ``\frac`` and ``\sqrt``, and with 4.5e33 as a power of ten."""
    at = 0
    while found := _FRACTION.search(text, at):
        begin = text.index("c", found.start()) + 1
        first, rest = _taken(text[begin:])
        second, rest = _taken(rest)
        if not first or not second:
            at = found.end()
            continue
        text = f"{text[: found.start()]}\\frac{{{first}}}{{{second}}}{rest}"
        at = found.start() + len(r"\frac")
    text = _SQRT.sub(lambda found: rf"\sqrt{found[1] or ''}{{{found[2]}}}", text)
    while found := _SQRT_OF_BRACKET.search(text):
        end = _round_end(text, found.end() - 1)
        if end is None:
            break
        text = rf"{text[: found.start()]}\sqrt{{{text[found.end() : end - 1]}}}{text[end:]}"
    at = 0
    while found := _POWER_OF_BRACKET.search(text, at):
        end = _round_end(text, found.end() - 1)
        if end is None:
            break
        text = f"{text[: found.start()]}^{{{text[found.end() : end - 1]}}}{text[end:]}"
        at = found.start() + 1
    # Needed until tests/upstream/test_math_verify.py::test_e_notation fails.
    return _E_NOTATION.sub(r"\1 \\times 10^{\2}", text)


def _taken(text: str) -> tuple[str, str]:
    """A command's next argument, and the text after it."""
    text = text.lstrip()
    if text.startswith("{"):
        end = group_end(text, 0)
        return ("", text) if end is None else (text[1 : end - 1], text[end:])
    found = re.match(_BARE_ARGUMENT, text)
    return (found[0], text[found.end() :]) if found else ("", text)


def _round_end(text: str, start: int) -> int | None:
    depth = 0
    for at in range(start, len(text)):
        depth += (text[at] == "(") - (text[at] == ")")
        if depth == 0:
            return at + 1
    return None
