"""Masks keys, tokens, passwords and logins in everything that leaves the runs folder.

A certain secret becomes `MASK`. The mask of a guessed one ends with its private hash, so different values stay
different wherever masked settings are compared or named. `minrl.core.secret_names` tells the two apart.

Pass every setting, command or error that is printed or leaves the runs folder through `mask_secrets`, and build a name
with `mask_for_name`. A hash that leaves the runs folder is made from masked settings.
"""

import ast
import json
import re
from collections.abc import Callable, Collection, Hashable, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any, cast
from urllib.parse import quote, quote_plus, unquote, unquote_plus

from minrl.core.private_hash import hash_privately
from minrl.core.secret_names import NO_SECRET, Suspicion, is_secret, looks_like_key, rate_name

MASK = "MASKED"  # a plain word in YAML, in overrides, in the shell and in Markdown
_MIN_KNOWN_LENGTH = 3  # a shorter secret would match any text
_MAX_PLAIN_LENGTH = 256  # a longer value in a text is masked without a look, so that no text is scanned many times
_MAX_CACHED_LENGTH = 2000  # a prompt is shorter, and a log is longer
_NUMBER_TYPES = frozenset({int, float, bool, type(None)})
# In a plan, their keys are labels and no names of settings.
_LABELLED_SECTIONS = ("variants", "settings.inputs", "evaluations", "trials.evaluations", "trials.results")
_HASHED_MASK = re.compile(rf"{MASK}-[0-9a-f]{{4,}}")

_LOGIN = re.compile(
    r"(?<=://)(?<!abfs://)(?<!abfss://)(?<!wasb://)(?<!wasbs://)(?!git@)"  # a container of Azure, and git's user
    r"(?:[^\s/?#'\"<>]+|[^\s/?#:'\"<>\[]+:(?!\d+[/?#])[^\s'\"<>]{1,256})(?=@)"
)
_LOGIN_SCHEME = re.compile(r"\b(?:https?|wss?|s?ftp|postgres|mysql|redis|mongodb|amqp|smtp|socks)[\w+]{0,16}://$")
_KEY_BY_FORM = re.compile(
    r"(?<![\w-])(?:(?:sk|glpat|xox[abps])-[\w-]{20,}|(?:hf|gsk|gh[oprsu])_[A-Za-z\d]{30,}|github_pat_\w{30,}"
    r"|AKIA[A-Z\d]{16}|AIza[\w-]{35}|eyJ[\w-]{10,}\.[\w-]{10,}\.[\w-]{10,})"
    r"|(?<=\bBearer )[\w.~+/=-]{16,}"
    r"|(?:(?<=hooks\.slack\.com/)|(?<=/api/webhooks/)|(?<=webhook\.office\.com/)|(?<=api\.telegram\.org/bot))[\w/@:-]+"
    r"|(?:(?<=\s-u )|(?<=\s--user ))[A-Za-z][\w.@-]*:[\w!#%*+.@^~-]+"
    r"|(?<=PRIVATE KEY-----)(?:\s|\\n)*+[A-Za-z\d+/][A-Za-z\d+/=\s\\]+"
)
# The beginning of ``--name value``, ``name=value`` and ``name: value``.
_ASSIGNMENT = re.compile(
    r"(?<![\w.-])(?:--(?P<option>[\w.-]+)[ \t]+(?:\\\n\s*)?(?!-)"
    r"|(?P<name>[\w.-]+)(?:[ \t]*=[ \t]*|(?P<quote>\\?[\"'])?(?P<colon>:)(?!//)[ \t]*))"
)
_VALUE = re.compile(
    r"(?P<quote>\\?[\"'])(?P<quoted>(?:\\.|[^\\\n])*?)(?P=quote)"
    r"|(?P<plain>(?:(?:Bearer|Basic|Token) )?(?:\$?\{[\w.]+\}|[^\s\"'\[{](?:(?![,&;][\w.-]+[=:])[^\s\"'])*?"
    r"(?=[,;)\]}]{0,8}(?:[\s\"']|\\[\"']|$)|[,&;][\w.-]+[=:])))"
)
_COLLECTION = re.compile(r"\[[^\[\]\n]*\]|\{[^{}\n:]*:[^{}\n]*\}")
_PLAIN_KEY = re.compile(r"(?:(?:Bearer|Basic|Token) )?[\w+/=.:~@!#%^*-]+")  # nothing else of a command can hide in it
_ITEM = re.compile(r"(?<![^\s\[{,:\"'])[^\s\[\]{},:\"']+(?![^\s\]},\"']|[\"']?\s*:)")

_Replace = Callable[[str, bool], str]  # gets a secret, and whether it certainly is one


def mask_secrets[T](value: T, name: str = "", *, known: Collection[str] = (), only_quoted: bool = False) -> T:
    """`value` with `MASK` for each secret in it. It may be a text, or nested lists and mappings, such as a plan.

    name: the setting that has this value.
    known: secrets to mask wherever they appear, as in a log. `find_secrets` returns them.
    only_quoted: `value` is source code, in which ``name=value`` without quotes assigns a variable.

    In a text, it masks the logins of addresses, and secrets in the forms ``name=value``, ``--name value`` and
    ``name: value``. Masked settings are equal only if they differ in nothing but certain secrets. A value below
    ``axes`` names a grid cell, so the mask of a certain secret has a hash there, too.
    """
    if not known and not only_quoted and _is_plain(value, name):
        return value
    forms = sorted({form for secret in known for form in _list_encodings(secret)}, key=len, reverse=True)
    if only_quoted and isinstance(value, str):
        return cast(T, _replace_in_text(value, lambda secret, is_certain: MASK, forms, only_quoted))
    masked: T = _replace_secrets(value, name, _format_mask, forms)
    return masked


def mask_for_name[T](value: T) -> T:
    """Settings from which a name is built, as a mapping or as ``name=value``. Each secret gets its own mask."""
    return mask_secrets(value, "axes")


def mask_certain_secrets[T](value: T, name: str = "") -> T:
    """`value` without the secrets that play no part in an identity. Guessed ones stay, so never print the result."""
    masked: T = _replace_secrets(value, name, lambda secret, is_certain: MASK if is_certain else secret, ())
    return masked


def mask_digest(digest: str, source: object) -> str:
    """A hash of `source` as it may leave the runs folder. With a secret in `source`, guesses could be tried on it."""
    return _format_mask(digest, False) if not digest.startswith(MASK) and find_secrets(source) else digest


def drop_mask_hashes(text: str) -> str:
    """For names that must be the same for all users."""
    return _HASHED_MASK.sub(MASK, text)


def find_secrets(value: object, name: str = "", *, known: Collection[str] = (), only_quoted: bool = False) -> set[str]:
    """The texts that `mask_secrets` masks. `known` and `only_quoted` apply to a text."""
    found = {form for secret in known for form in _list_encodings(secret) if form in str(value)}

    def collect(secret: str, is_certain: bool) -> str:
        found.update((secret, secret.rpartition(" ")[2] if secret.startswith(("Bearer ", "Basic ")) else secret))
        return MASK

    if only_quoted and isinstance(value, str):
        _replace_in_text(value, collect, (), only_quoted)
    else:
        _replace_secrets(value, name, collect, ())
    return found


def is_masked(value: object, name: str = "") -> bool:
    """Whether a setting has a mask in the place of a secret. The word elsewhere, as in a prompt, does not count."""
    text, stand_in = json.dumps(value, default=str), "Masked0secret0"
    restored = json.loads(text.replace(MASK, stand_in))
    return bool(_HASHED_MASK.search(text)) or any(
        secret.startswith(stand_in) for secret in find_secrets(restored, name)
    )


def _format_mask(secret: str, is_certain: bool) -> str:
    return MASK if is_certain else f"{MASK}-{hash_privately(secret)}"


def _replace_secrets(value: Any, name: str, replace: _Replace, known: Collection[str]) -> Any:
    return value if not known and _is_plain(value, name) else _search_and_replace(value, name, replace, known)


def _is_plain(value: Any, name: str) -> bool:
    """Whether it is a single short value without a secret, as most settings are."""
    is_short = type(value) in _NUMBER_TYPES or (type(value) is str and len(value) <= _MAX_CACHED_LENGTH)
    return is_short and not _has_secret(value, name)


@lru_cache(maxsize=16384, typed=True)  # the trials of a sweep share most settings
def _has_secret(value: str | float | None, name: str) -> bool:
    secrets: list[str] = []

    def collect(secret: str, is_certain: bool) -> str:
        secrets.append(secret)
        return MASK

    _search_and_replace(value, name, collect, ())
    return bool(secrets)


def _search_and_replace(value: Any, name: str, replace: _Replace, known: Collection[str]) -> Any:
    if name == "axes":
        return _replace_secrets(value, "", lambda secret, is_certain: replace(secret, False), known)
    if isinstance(value, Mapping):
        if name in _LABELLED_SECTIONS:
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
        replaced = replace(str(value), rate_name(name) is Suspicion.certain)
        return value if replaced == str(value) else replaced
    return _replace_in_text(value, replace, known) if isinstance(value, str) else value


@lru_cache(maxsize=16384, typed=True)
def _join_names(parent: str, key: Hashable) -> str:
    if not re.fullmatch(r"[\w.+-]+", str(key)):  # no name of a setting, but a label such as "module token_reward"
        return parent
    return "axes" if key == "axes" else f"{parent}.{key}".removeprefix(".")


def _replace_in_text(text: str, replace: _Replace, known: Collection[str], only_quoted: bool = False) -> str:
    def replace_match(match: re.Match[str]) -> str:
        if NO_SECRET.fullmatch(match[0].rpartition(":")[2]):
            return match[0]
        return replace(match[0], match.re is _LOGIN and _has_password(match))

    if "://" in text and "@" in text:
        text = _LOGIN.sub(replace_match, text)
    for secret in known:
        text = text.replace(secret, MASK)
    pieces, end = [], 0
    for assignment in _ASSIGNMENT.finditer(text):
        if assignment.start() >= end:
            name = assignment["option"] or assignment["name"]
            for start, stop in _locate_assigned_secrets(text, name, assignment):
                if not only_quoted or text[start - 1] in "\"'":
                    is_certain = rate_name(name) is Suspicion.certain and bool(_PLAIN_KEY.fullmatch(text, start, stop))
                    pieces += [text[end:start], replace(text[start:stop], is_certain)]
                    end = stop
    return _KEY_BY_FORM.sub(replace_match, "".join([*pieces, text[end:]]))


def _has_password(login: re.Match[str]) -> bool:
    """Whether it is ``user:password`` for a server. Other addresses, as of images, use the same signs for versions."""
    scheme = _LOGIN_SCHEME.search(login.string, max(0, login.start() - 32), login.start())
    return scheme is not None and ":" in login[0] and "/" not in login[0]


def _locate_assigned_secrets(text: str, name: str, assignment: re.Match[str]) -> list[tuple[int, int]]:
    """The spans of the secrets that an assignment in `text` gives to its name."""
    if rate_name(name) is Suspicion.none:
        return []
    if collection := _COLLECTION.match(text, assignment.end()):
        return [item.span() for item in _ITEM.finditer(text, *collection.span()) if is_secret(name, item[0])]
    if (value := _VALUE.match(text, assignment.end())) is None:
        return []
    if len(value["plain"] or "") > _MAX_PLAIN_LENGTH:
        return [value.span("plain")]
    if not is_secret(name, value[group := "quoted" if value["quote"] else "plain"]):
        return []
    if assignment["colon"] and not assignment["quote"] and not looks_like_key(value[group].rpartition(" ")[2]):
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
