"""Decides from a setting's name whether its value is a secret, and whether that is certain or a guess.

Only a certain secret is left out of a trial's identity. So add a name to `_CREDENTIAL` only if no experiment can vary
it: ``secret``, ``password`` and ``private_key`` may be what a game or a cipher asks for.
"""

import re
from enum import IntEnum
from functools import lru_cache


class Suspicion(IntEnum):
    """Which values of a name are secrets."""

    none = 0
    if_random = 1  # token_mask
    unless_words = 2  # judge_token
    always = 3  # password
    certain = 4  # api_key


# These match the words of a name, joined by "_".
_SERVICES = (
    "hf|huggingface|hub|wandb|openai|anthropic|gemini|deepseek|openrouter|azure|aws|github|gitlab|slack|mlflow|tracking"
)
_SERVERS = "db|database|pg|postgres|mysql|redis|mongo|smtp|ssh|proxy|registry"
_CREDENTIAL = (
    rf"(?:^|_)(?:(?:api|access|auth|bearer|refresh|license|{_SERVICES})_?(?:keys?|token)"
    rf"|(?:api|{_SERVERS}|{_SERVICES})_?(?:password|passwd|pass|pwd|pw|secret)|client_?secret)"
)
_CERTAIN_NAME = re.compile(rf"(?:{_CREDENTIAL}|^(?:proxy_)?authorization)(?:_\d+)?$")
_SWITCH_NAME = re.compile(r"(?:^|_)(?:use|has|no|with|without|needs?|requires?|send|hide|leak|fake|canary)_")
_SECRET_NAME = re.compile(
    rf"{_CREDENTIAL}s?(?:_|$)|(?:^|_)(?:[a-z]*(?:password|passwd|passphrase|secret|webhook)|pass|pwd|pw|credential"
    r"|creds|auth|authorization|bearer|cookie|(?:secret|private)_?(?:key|token)|(?:web)?hook_(?:url|uri))s?(?:_\d+)?$"
)
_LIKELY_NAME = re.compile(
    r"(?:keys?|token|(?:^|_)(?:sig|signature|sas|jwt|pat))(?:_\d+)?$|(?:^|_)(?:password|passwd|secret|pw)_"
)
_POSSIBLE_NAME = re.compile(r"(?:key|token)s?(?:_|$)|(?:^|_)(?:pass|sig|signature|auth|hook|webhook)(?:_|$)")
_UNLIKELY_NAME = re.compile(
    r"(?:^|_)(?:(?:model|dataset|data|task|config)_keys?|(?:forward|backward|first|second|last|single|multi)_pass)$"
)
# A name such as api_key_file only says where a secret is.
_ORDINARY_NAME = re.compile(
    r"(?:^|_)(?:answer|question|prompt|response|input|output|label|text|column|metric|reward|score|sort|group|cache"
    r"|fn|eos|bos|pad|unk|sep|mask|stop|start|end|special|per|max|min|num)_(?:key|token)s?(?:_|$)"
    r"|_(?:file|path|dir|env|var|name|id|ids|column|field|mode|type)$"
)
_WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+|\d+")

# Switches, small numbers, placeholders, variables of the shell, and masks.
NO_SECRET = re.compile(
    r"(?i:|null|none|true|false|yes|no)|-?\d{1,4}(?:\.\d+)?|\{[\w.]+\}|\$[A-Z_][A-Z\d_]*|\$\d|\$[{(].*|MASKED.*"
)
_KEY_LIKE = re.compile(r"[\w+/.:~@!#$%^&*-]{6,}=*")
_WORDS_OR_NUMBER = re.compile(
    r"(?:(?:[A-Za-z][a-z]{0,15}|[A-Za-z]{0,3}\d{1,3}[a-z]?)(?:[_./@]|$))++|[\d.]+(?:e-?\d+)?", re.ASCII
)
_LONG_PART = re.compile(r"[A-Za-z\d]{8,}")
_NO_RANDOM_PART = re.compile(r"(?:[A-Z]{0,4}[a-z]{2,20})++[A-Z]{0,4}|[A-Z]{1,20}|\d+")


def is_secret(name: str, value: object) -> bool:
    """Whether this whole value of a setting is a secret, certainly or by a guess. `name` may be dotted."""
    if isinstance(value, bool) or not isinstance(value, str | int):
        return False
    suspicion = rate_name(name)
    if suspicion is Suspicion.none or NO_SECRET.fullmatch(str(value)):
        return False
    if suspicion >= Suspicion.always:
        return True
    if not isinstance(value, str) or not looks_like_key(value):
        return False
    has_random_part = not all(map(_NO_RANDOM_PART.fullmatch, _LONG_PART.findall(value)))
    return suspicion is Suspicion.unless_words or has_random_part


@lru_cache(4096)
def rate_name(name: str) -> Suspicion:
    """The last part of a dotted name decides. The others count for groups of secrets, as in ``api_keys.judge``."""
    *parents, last = ["_".join(_WORD.findall(part)).lower() for part in name.split(".")]
    parent = parents[-1] if parents else ""
    if _is_certain(last):
        return Suspicion.certain
    if _ORDINARY_NAME.search(last):
        return Suspicion.none
    if parent.endswith("keys") and _is_certain(parent):
        return Suspicion.certain
    if _UNLIKELY_NAME.search(last):
        return Suspicion.if_random
    if any(_SECRET_NAME.search(part) for part in (*parents, last)):
        return Suspicion.always
    if _LIKELY_NAME.search(last) or _LIKELY_NAME.search(parent):
        return Suspicion.unless_words
    return Suspicion.if_random if _POSSIBLE_NAME.search(last) or _POSSIBLE_NAME.search(parent) else Suspicion.none


def looks_like_key(text: str) -> bool:
    """It does not if it reads like a column's name, a model's token, a number or an address."""
    return bool(_KEY_LIKE.fullmatch(text)) and not _WORDS_OR_NUMBER.fullmatch(text) and "://" not in text


def _is_certain(words: str) -> bool:
    return bool(_CERTAIN_NAME.search(words)) and not _SWITCH_NAME.search(words)
