"""Masks keys, tokens, passwords and logins in everything that leaves the runs folder."""

import ast
import hashlib
import json
import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, cast
from urllib.parse import quote, quote_plus, unquote, unquote_plus

MASK = "MASKED"  # a plain word in YAML, in overrides, in the shell and in Markdown
_MIN_KNOWN_LENGTH = 3  # a shorter secret would match any text

# These two match the words of a name, joined by "_". A name such as api_key_file only says where a secret is.
_CERTAIN_NAME = re.compile(
    r"(?:^|_)(?:[a-z]*(?:password|passwd|passphrase|secret)|pwd|credential|auth|authorization|bearer|cookie"
    r"|(?:api|access|auth|secret|private|bearer|refresh|license|hf|hub|wandb|openai|anthropic|github)_?(?:key|token))"
    r"s?(?:_\d+)?$"
)
_POSSIBLE_NAME = re.compile(r"(?:key|token)s?(?:_|$)|(?:^|_)(?:password|secret|pass|pw|sig|signature)(?:_|$)")
_ORDINARY_NAME = re.compile(
    r"(?:^|_)(?:answer|question|prompt|response|input|output|label|text|column|metric|reward|score|sort|group|cache"
    r"|fn|eos|bos|pad|unk|sep|mask|stop|start|end|special|per|max|min|num)_(?:key|token)s?(?:_|$)"
    r"|_(?:file|path|dir|env|var|name|id|ids|column|field|mode|type)$"
)
_WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|\d+")
# Switches, small numbers, placeholders, variables of the shell, and masks.
_NO_SECRET = re.compile(
    r"(?i:|null|none|true|false)|-?\d{1,4}(?:\.\d+)?|\{[\w.]+\}|\$[A-Z_][A-Z\d_]*|\$[{(].*|MASKED.*"
)
_KEY_LIKE = re.compile(r"[\w+/.:~@!#$%^&*-]{8,}=*", re.ASCII)
_WORDS_OR_NUMBER = re.compile(r"(?:[A-Za-z][a-z]{0,15}\d{0,2}(?:[_./@]|$)|\d{1,3}(?:[_./@]|$))+|[\d.]+(?:e-?\d+)?")

_LOGIN = re.compile(r"(?<=://)(?:[^\s/?#'\"<>]+|[^\s/?#:'\"<>\[]+:(?!\d+[/?#])[^\s'\"<>]+)(?=@)")
_KEY_BY_FORM = re.compile(r"(?<![\w-])(?:sk-[\w-]{20,}|(?:hf|gh[pos])_[A-Za-z\d]{30,})|(?<=\bBearer )[\w.~+/=-]{16,}")
# The beginning of ``--name value``, ``name=value`` and ``name: value``.
_ASSIGNMENT = re.compile(
    r"(?<![\w.-])(?:--(?P<option>[\w.-]+)[ \t]+(?:\\\n\s*)?(?!-)"
    r"|(?P<name>[\w.-]+)(?:[ \t]*=[ \t]*|(?P<quote>\\?[\"'])?(?P<colon>:)(?!//)[ \t]*))"
)
_VALUE = re.compile(
    r"(?P<quote>\\?[\"'])(?P<quoted>(?:\\.|[^\\\n])*?)(?P=quote)"
    r"|(?P<plain>(?:(?:Bearer|Basic|Token) )?(?:\$?\{[\w.]+\}|[^\s\"'\[{](?:(?![,&;][\w.-]+[=:])[^\s\"'])*?"
    r"(?=[,;)\]}]*(?:[\s\"']|\\[\"']|$)|[,&;][\w.-]+[=:])))"
)
_COLLECTION = re.compile(r"\[[^\[\]\n]*\]|\{[^{}\n]*:[^{}\n]*\}")
_ITEM = re.compile(r"(?<![^\s\[{,:\"'])[^\s\[\]{},:\"']+(?![^\s\]},\"']|[\"']?\s*:)")

_Replace = Callable[[str], str]


def mask_secrets[T](value: T, name: str = "", *, known: Collection[str] = (), only_quoted: bool = False) -> T:
    """`value` with `MASK` for each secret in it. It may be a text, or nested lists and mappings, such as a plan.

    name: the setting that has this value.
    known: secrets to mask wherever they appear, as in a log. `find_secrets` returns them.
    only_quoted: `value` is source code, in which ``name=value`` without quotes assigns a variable.

    In a text, it masks the logins of addresses, and secrets in the forms ``name=value``, ``--name value`` and
    ``name: value``. Masked settings are equal if only their secrets differ. The exception is a value below ``axes``:
    it names a grid cell, so its mask ends with four digits of its hash.
    """
    forms = sorted({form for secret in known for form in _list_encodings(secret)}, key=len, reverse=True)
    if only_quoted and isinstance(value, str):
        return cast(T, _replace_in_text(value, lambda secret: MASK, forms, only_quoted))
    masked: T = _replace_secrets(value, name, lambda secret: MASK, forms)
    return masked


def find_secrets(value: object, name: str = "") -> set[str]:
    """The texts that `mask_secrets` masks."""
    found: set[str] = set()

    def collect(secret: str) -> str:
        found.update((secret, secret.rpartition(" ")[2] if secret.startswith(("Bearer ", "Basic ")) else secret))
        return MASK

    _replace_secrets(value, name, collect, ())
    return found


def is_secret(name: str, value: object) -> bool:
    """Whether this whole value of a setting is a secret. `name` may be dotted.

    Under a name such as ``api_key`` or ``password``, any text is. Under a name such as ``judge_key`` or ``token``, it
    must also look like a key, and not like a column's name or a model's token.
    """
    if isinstance(value, bool) or not isinstance(value, str | int):
        return False
    is_certain, is_possible = _classify_name(name)
    if not is_possible or _NO_SECRET.fullmatch(str(value)):
        return False
    return is_certain or (isinstance(value, str) and _looks_like_key(value))


def is_masked(value: object, name: str = "") -> bool:
    """Whether a setting has a mask in the place of a secret. The word elsewhere, as in a prompt, do not count."""
    stand_in = "Masked0secret0"
    restored = json.loads(json.dumps(value, default=str).replace(MASK, stand_in))
    return any(secret.startswith(stand_in) for secret in find_secrets(restored, name))


@lru_cache(4096)
def _classify_name(name: str) -> tuple[bool, bool]:
    """Whether the name certainly belongs to a secret, and whether it may."""
    parts = ["_".join(_WORD.findall(part)).lower() for part in name.split(".")]
    if _ORDINARY_NAME.search(parts[-1]) and not _CERTAIN_NAME.search(parts[-1]):
        return False, False
    is_certain = any(map(_CERTAIN_NAME.search, parts))
    return is_certain, is_certain or any(_POSSIBLE_NAME.search(part) for part in parts[-2:])


def _looks_like_key(text: str) -> bool:
    return bool(_KEY_LIKE.fullmatch(text)) and not _WORDS_OR_NUMBER.fullmatch(text) and "://" not in text


def _replace_secrets(value: Any, name: str, replace: _Replace, known: Collection[str]) -> Any:
    if name == "axes":
        return _replace_secrets(value, "", lambda secret: f"{replace(secret)}-{_hash_briefly(secret)}", known)
    if isinstance(value, Mapping):
        if name in ("variants", "settings.inputs"):  # in a plan, their keys are labels and no names of settings
            return {label: _replace_secrets(item, "", replace, known) for label, item in value.items()}
        return {  # a key may name a grid cell
            _replace_secrets(key, "axes", replace, ()): _replace_secrets(item, _join_names(name, key), replace, known)
            for key, item in value.items()
        }
    if isinstance(value, list | tuple):
        options = [
            "",
            *(item[2:] if isinstance(item, str) and re.fullmatch(r"--[\w.-]+", item) else "" for item in value),
        ]
        items = [
            _replace_secrets(item, option or name, replace, known) for option, item in zip(options, value, strict=False)
        ]
        return items if isinstance(value, list) else tuple(items)
    if isinstance(value, str) and value.startswith(("[", "{")):  # flattened settings have their lists as text
        for parse, write in ((json.loads, json.dumps), (ast.literal_eval, repr)):
            with suppress(ValueError, SyntaxError, TypeError, RecursionError, MemoryError):  # it is another text
                if isinstance(content := parse(value), list | dict):
                    replaced = _replace_secrets(content, name, replace, known)
                    return value if replaced == content else write(replaced)
    if is_secret(name, value):
        return replace(str(value))
    return _replace_in_text(value, replace, known) if isinstance(value, str) else value


def _join_names(parent: str, key: object) -> str:
    if not re.fullmatch(r"[\w.+-]+", str(key)):  # no name of a setting, but a label such as "module token_reward"
        return parent
    return "axes" if key == "axes" else f"{parent}.{key}".removeprefix(".")


def _hash_briefly(secret: str) -> str:
    return hashlib.sha256(secret.encode(errors="replace")).hexdigest()[:4]


def _replace_in_text(text: str, replace: _Replace, known: Collection[str], only_quoted: bool = False) -> str:
    def replace_match(match: re.Match[str]) -> str:
        return match[0] if _NO_SECRET.fullmatch(match[0].rpartition(":")[2]) else replace(match[0])

    if "://" in text:
        text = _LOGIN.sub(replace_match, text)
    for secret in known:
        text = text.replace(secret, MASK)
    pieces, end = [], 0
    for assignment in _ASSIGNMENT.finditer(text):
        if assignment.start() >= end:
            for start, stop in _locate_assigned_secrets(text, assignment):
                if not only_quoted or text[start - 1] in "\"'":
                    pieces += [text[end:start], replace(text[start:stop])]
                    end = stop
    return _KEY_BY_FORM.sub(replace_match, "".join([*pieces, text[end:]]))


def _locate_assigned_secrets(text: str, assignment: re.Match[str]) -> list[tuple[int, int]]:
    """The spans of the secrets that an assignment in `text` gives to its name."""
    name = assignment["option"] or assignment["name"]
    if not _classify_name(name)[1]:
        return []
    if collection := _COLLECTION.match(text, assignment.end()):
        return [item.span() for item in _ITEM.finditer(text, *collection.span()) if is_secret(name, item[0])]
    value = _VALUE.match(text, assignment.end())
    if value is None or not is_secret(name, value[group := "quoted" if value["quote"] else "plain"]):
        return []
    if assignment["colon"] and not assignment["quote"] and not _looks_like_key(value[group].rpartition(" ")[2]):
        before = text[text.rfind("\n", 0, assignment.start()) + 1 : assignment.start()].rstrip()
        if name.istitle() or before[-1:] not in "{,-\"'":  # a sentence, as in "Guess the secret: it is a fruit"
            return []
    return [value.span(group)]


def _list_encodings(secret: str) -> set[str]:
    """The forms in which programs print a secret: as it is, in an address, and in JSON. Also a login's password."""
    password = secret.partition(":")[2]
    texts = {form(text) for text in (secret, password) for form in (str, unquote, unquote_plus)}
    forms = {form for text in texts for form in (text, quote(text), quote(text, safe=""), quote_plus(text))}
    return {form for form in {*forms, json.dumps(secret)[1:-1]} if len(form) >= _MIN_KNOWN_LENGTH}
