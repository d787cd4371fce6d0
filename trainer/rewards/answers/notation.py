r"""Normalizes mathematical notation to LaTeX with few commands, and no spacing or decoration. Pure.

The result is for the other modules here and for Math-Verify's parser, which knows no sizing commands, no fractions
without braces and no characters beyond ASCII. The meaning of a text never changes.
"""

import re
import unicodedata
from collections.abc import Callable
from functools import lru_cache
from string import ascii_letters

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
    **{chr(ord(letter) + ord("Ａ") - ord("A")): letter for letter in ascii_letters}, "、": ", ",
    **{chr(0x1D7CE + index): str(index % 10) for index in range(50)},  # digits in five mathematical fonts
}  # fmt: skip
# In the order of their characters, with a gap for the final sigma.
_GREEK = (
    "alpha beta gamma delta epsilon zeta eta theta iota kappa lambda mu nu xi omicron pi rho  sigma tau upsilon phi "
    "chi psi omega"
)
_CHARACTERS |= {
    chr(0x3B1 + index): rf"\{name} " for index, name in enumerate(_GREEK.split(" ")) if name and name != "omicron"
}
_UNICODE_FRACTION = re.compile(r"(?<!\d)(\d*)\s*([¼½¾⅐-⅞])")
_ROOT = re.compile(r"([√∛])\s*(\(|\d+(?:\.\d+)?|[A-Za-z])?")

# Replaced wherever they occur, in this order.
_REPLACEMENTS: tuple[tuple[str, str | Callable[[re.Match[str]], str]], ...] = (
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
     lambda match: f"_{{{match[1] or match[2]}}}"),
    (r"\\(text|mathrm)\s*\{((?:[^{}]|\{[^{}]*\})*)\}",
     lambda match: rf"\{match[1]}{{{re.sub('[{}]', '', match[2])}}}" if "{-" in match[2] else match[0]),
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
    (r"\\[lr]brack(?![a-z])", lambda match: "[" if "lbrack" in match[0] else "]"),
    (r"\\varnothing(?![a-z])", r"\\emptyset "),
    (r"\\mathbb\{?\s*R\s*\}?|\\R(?![a-zA-Z])|\\Reals?(?![a-zA-Z])", r"\\mathbb{R}"),
    (r"\^\s*\{\s*\\circ\s*\}|\^\s*\\circ(?![a-z])|\\degrees?(?![a-z])|\\textdegree(?![a-z])", r"^\\circ "),
    (r"\^\s*\{\s*((?:\\prime\s*)+)\}", lambda match: "'" * match[1].count("prime")),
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
     lambda match: rf"\ar{match[1] or match[2]}h "),
    (r"\\operatorname\*?\{(arc(?:sin|cos|tan|cot|sec|csc)|log|ln|exp|max|min|sin|cos|tan|cot|sec|csc)\}", r"\\\1 "),
    (r"(?<![a-zA-Z\\])(?:a(sin|cos|tan)|arc(sin|cos|tan))(?=\s*[({])", lambda match: rf"\arc{match[1] or match[2]} "),
    (r"(?<![a-zA-Z\\])(sin|cos|tan|ln|log|exp|sqrt|pi|infty|theta|alpha|beta)(?![a-zA-Z])", r"\\\1 "),
    (r"(?<![a-zA-Z\\])(cot|sec|csc)(?=\s*[(^])", r"\\\1 "),
    (r"(?<![a-zA-Z\\])(?:infinity|inf|oo)(?![a-zA-Z])", r"\\infty "),
    (r"\\(text|textbf|textit|textrm|textsf|texttt|mbox|hbox|mathrm|mathsf|rm|operatorname\*?)\s*\{",
     lambda match: "\\mathrm{" if match[1] in ("mathrm", "mathsf", "rm") else "\\text{"),
    (r"\\text\{\s*([^{}]*\d[^{}]*?)\s*\}\s*$|^\s*\\text\{\s*([^{}]*\d[^{}]*?)\s*\}(?=\s*_)",
     lambda match: match[0] if match.start() else match[1] or match[2]),
    (r"(?<=[0-9A-F])\s*(?:\\text\{\s*)?\(?\s*(?:in )?base\s*\}?[- ]?(\d+)\s*\)?\s*\}?", r"_{\1}"),
)  # fmt: skip
_PATTERNS = [(re.compile(pattern), replacement) for pattern, replacement in _REPLACEMENTS]
_STYLE_COMMAND = re.compile(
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
_MATH_DELIMITERS = (("$$", "$$"), ("$", "$"), (r"\(", r"\)"), (r"\[", r"\]"))


@lru_cache(maxsize=4096)  # the same text is read as an answer, as a number and as words
def normalize_latex(text: str) -> str:
    r"""Normalizes to plain ASCII without spacing or sizing commands, with ``\frac{a}{b}``, ``\text{}`` and ``\$``."""
    text = _strip_layout_environment(_strip_delimiters(_unicode_to_latex(text).strip()))
    for pattern, replacement in _PATTERNS:
        text = pattern.sub(replacement, text)
    text = _unwrap_style_commands(text)
    text = _add_argument_braces(text)
    text = re.sub(r"\s+", " ", text).strip()
    return text.rstrip(" ,;").removesuffix(".").rstrip() if not text.endswith(r"\dots") else text


def unwrap_text_commands(text: str) -> str:
    r"""`text` with the content of ``\text{}`` and ``\mathrm{}`` as plain words."""
    return _TEXT.sub(r" \1 ", text)


def find_brace_group_end(text: str, start: int) -> int | None:
    r"""The index after the brace that closes the one at `start`; None if it is not closed. ``\{`` does not count."""
    depth, index = 0, start
    while index < len(text):
        if text[index] == "\\":
            index += 2
            continue
        depth += (text[index] == "{") - (text[index] == "}")
        index += 1
        if depth == 0:
            return index
    return None


def split_outside_brackets(text: str, separator: re.Pattern[str]) -> list[str]:
    """`text` split where `separator` matches outside of all brackets. The parts are stripped."""
    if separator.search(text) is None:
        return [text.strip()]
    parts, begin, index, depth = list[str](), 0, 0, 0
    while index < len(text):
        if depth == 0 and (match := separator.match(text, index)) and match.end() > index:
            parts.append(text[begin:index].strip())
            begin = index = match.end()
            continue
        if text[index] == "\\" and index + 1 < len(text):
            command = re.match(
                r"\\(?:langle|rangle|lfloor|rfloor|lceil|rceil|begin|end)(?![a-zA-Z])|\\[{}]", text[index:]
            )
            word = command[0] if command else text[index : index + 2]
            depth += (word in _OPENING) - (word in _CLOSING)
            index += len(word)
            continue
        depth = max(0, depth + (text[index] in "([{") - (text[index] in ")]}"))
        index += 1
    return [*parts, text[begin:].strip()]


_OPENING = (r"\langle", r"\lfloor", r"\lceil", r"\begin", r"\{")
_CLOSING = (r"\rangle", r"\rfloor", r"\rceil", r"\end", r"\}")


def _unicode_to_latex(text: str) -> str:
    """`text` in ASCII. Superscripts are replaced first, because their digits would join the others: 5² is not 52."""
    text = re.sub("[" + "".join(_SUPERSCRIPTS) + "]+", _superscript_to_latex, text)
    text = _UNICODE_FRACTION.sub(_fraction_to_latex, text)
    text = _ROOT.sub(
        lambda match: ("\\sqrt" if match[1] == "√" else "\\sqrt[3]") + _format_root_argument(match[2]), text
    )
    return "".join(_CHARACTERS.get(character, character) for character in unicodedata.normalize("NFC", text))


def _superscript_to_latex(match: re.Match[str]) -> str:
    return "^{" + "".join(_SUPERSCRIPTS[character] for character in match[0]) + "}"


def _fraction_to_latex(match: re.Match[str]) -> str:
    numerator, _, denominator = unicodedata.normalize("NFKC", match[2]).partition("\u2044")
    return rf"{match[1]}\frac{{{numerator}}}{{{denominator}}}"


def _format_root_argument(text: str | None) -> str:
    if not text:
        return ""
    if text == "(":
        return "("
    return f"{{{text}}}"


def _strip_delimiters(text: str) -> str:
    r"""`text` without the dollar signs around formulas. One before an amount is a currency, and stays as ``\$``."""
    quoted = _QUOTED_TEXT.sub(r"\1", text) if _QUOTED_TEXT.fullmatch(text) else text.removesuffix(".")
    for left, right in _QUOTES:
        inner = quoted[len(left) : -len(right)]
        if quoted.startswith(left) and quoted.endswith(right) and inner.strip() and left not in inner:
            return _strip_delimiters(inner.strip())
    text = text.rstrip(" .,;") if text.rstrip(" .,;").endswith("$") else text
    for left, right in _MATH_DELIMITERS:
        inner = text[len(left) : len(text) - len(right)]
        if text.startswith(left) and text.endswith(right) and len(text) > len(left + right) and left not in inner:
            return inner.removesuffix("\\") if right == "$" and inner.endswith("\\") else inner.strip()
    bare = re.sub(r"\\\$", "", text)
    if bare.count("$") == 1 and (amount := re.match(r"(-?\s*)\$\s*(?=[\d.])", bare)):
        return text.replace(amount[0], amount[1] + "\\$", 1)
    return re.sub(r"(?<!\\)\$", " ", text)


def _strip_layout_environment(text: str) -> str:
    """The content of an environment that only arranges one value or some equations. Matrices and cases stay."""
    match = _LAYOUT.fullmatch(text)
    if match is None:
        return text
    rows = [re.sub(r"&?\s*=\s*&?", " = ", row).strip(" \n,") for row in match[2].split("\\\\")]
    rows = [row for row in rows if row]
    if any("&" in row or (len(rows) > 1 and "=" not in row) for row in rows):
        return text
    return "".join(row if index == 0 or row.startswith("=") else f", {row}" for index, row in enumerate(rows))


def _unwrap_style_commands(text: str) -> str:
    r"""`text` with ``\mathbf{x}`` and similar commands replaced by their content."""
    while match := _STYLE_COMMAND.search(text):
        end = find_brace_group_end(text, match.end() - 1)
        if end is None:
            return text
        text = f"{text[: match.start()]} {text[match.end() : end - 1]} {text[end:]}"
    return text


def _add_argument_braces(text: str) -> str:
    r"""`text` with braces around the arguments of ``\frac`` and ``\sqrt``, and with 4.5e33 as a power of ten."""
    index = 0
    while match := _FRACTION.search(text, index):
        begin = text.index("c", match.start()) + 1
        first, rest = _split_next_argument(text[begin:])
        second, rest = _split_next_argument(rest)
        if not first or not second:
            index = match.end()
            continue
        text = f"{text[: match.start()]}\\frac{{{first}}}{{{second}}}{rest}"
        index = match.start() + len(r"\frac")
    text = _SQRT.sub(lambda match: rf"\sqrt{match[1] or ''}{{{match[2]}}}", text)
    while match := _SQRT_OF_BRACKET.search(text):
        end = _find_parenthesis_end(text, match.end() - 1)
        if end is None:
            break
        text = rf"{text[: match.start()]}\sqrt{{{text[match.end() : end - 1]}}}{text[end:]}"
    index = 0
    while match := _POWER_OF_BRACKET.search(text, index):
        end = _find_parenthesis_end(text, match.end() - 1)
        if end is None:
            break
        text = f"{text[: match.start()]}^{{{text[match.end() : end - 1]}}}{text[end:]}"
        index = match.start() + 1
    # Needed until tests/upstream/test_math_verify.py::test_e_notation fails.
    return _E_NOTATION.sub(r"\1 \\times 10^{\2}", text)


def _split_next_argument(text: str) -> tuple[str, str]:
    """A command's next argument, and the text after it."""
    text = text.lstrip()
    if text.startswith("{"):
        end = find_brace_group_end(text, 0)
        return ("", text) if end is None else (text[1 : end - 1], text[end:])
    match = re.match(_BARE_ARGUMENT, text)
    return (match[0], text[match.end() :]) if match else ("", text)


def _find_parenthesis_end(text: str, start: int) -> int | None:
    depth = 0
    for index in range(start, len(text)):
        depth += (text[index] == "(") - (text[index] == ")")
        if depth == 0:
            return index + 1
    return None
