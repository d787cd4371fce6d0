"""Reads numbers in scripts that put no space between a word and a number. Pure.

The other modules find a number by the spaces around it. `separate_numbers` adds these spaces, and leaves all other text
unchanged.
"""

import re
from decimal import Decimal

# The letters and marks of these scripts, without their digits.
UNSPACED_LETTER = (
    "["
    "\u0e01-\u0e3a\u0e40-\u0e4e\u0e81-\u0ece\u0edc-\u0edf"  # Thai and Lao
    "\u0f40-\u0fbc\u1000-\u103f\u1780-\u17d3"  # Tibetan, Burmese and Khmer
    "\u1100-\u11ff\u3131-\u318e\uac00-\ud7a3"  # Korean
    "\u3041-\u309f\u30a1-\u30fa\u30fc-\u30ff\uff66-\uff9f"  # Japanese kana
    "\u3005-\u3007\u3105-\u312f\u3400-\u4dbf\u4e00-\u9fff\uf900-\ufaff\U00020000-\U000323af"  # Chinese
    "]"
)
# Words of Chinese, Japanese, Korean and Thai, in this order.
MINUS_WORD = "负|負|零下|マイナス|氷点下|마이너스|영하|ติดลบ|ลบ"
INTRODUCTION = (
    r"(?:(?:所以|因此|故)?,?(?:最终|最終|正确|正確)?(?:答案[是为為]?|答(?=:)|[选選][项項]?(?= ?[A-J]))"
    r"|(?:答え|正解)(?:は|(?=:))|정?답(?:은|(?=:))|คำตอบ ?(?:คือ|(?=:))):?"
)
CLOSING_WORD = "です|입니다|ครับ|ค่ะ"
# With a denial, an alternative, a bound or a part, a text does not state its number.
MODIFIER = re.compile(
    "不|并非|或|以上|以下|至少|至多|最少|最多|大于|小于|多于|少于|超过|一半|分之"
    "|ない|ません|または|未満|半分|分の"
    "|아니|아닙|아님|않|또는|이상|이하|미만|초과|절반|분의"
    "|ไม่|หรือ|มากกว่า|น้อยกว่า|อย่างน้อย|ครึ่ง"
)
_MYRIADS = dict.fromkeys("万萬만", 10**4) | dict.fromkeys("亿億억", 10**8)
_BELOW_MYRIAD = r"(?:\d,\d{3}|\d{1,4})"
_MYRIAD_PART = rf"({_BELOW_MYRIAD}(?:\.\d+)?) ?([{''.join(_MYRIADS)}])"
# 7万 is 70,000, and 1万2000 is 12,000.
NUMBER_IN_MYRIADS = rf"(?P<myriads>{_MYRIAD_PART}(?: ?{_MYRIAD_PART})?)(?: ?(?P<rest>{_BELOW_MYRIAD})(?!\d))?"

_FULL_WIDTH_THOUSANDS = re.compile(r"(?<=[０-９])，(?=[０-９]{3}(?![０-９]))")
_FULL_WIDTH_BETWEEN_DIGITS = re.compile(r"(?<=\d)[．：／](?=\d)")
_FULL_WIDTH_OFFSET = ord("０") - ord("0")
# Commas and full stops are missing, because they can end a clause between two numbers.
_FROM_FULL_WIDTH = {ord(character): ord(character) - _FULL_WIDTH_OFFSET for character in "０１２３４５６７８９－＄％）"}
_END_OF_WORD = re.compile(rf"({UNSPACED_LETTER}\.?)(?=[-−–\d\\$€£A-Za-z])")


def has_unspaced_letters(text: str) -> bool:
    return re.search(UNSPACED_LETTER, text) is not None


def separate_numbers(text: str) -> str:
    """`text` with a space between a word and the number after it, and with ASCII for full-width numbers."""
    text = _FULL_WIDTH_THOUSANDS.sub(",", text)
    text = _FULL_WIDTH_BETWEEN_DIGITS.sub(lambda match: chr(ord(match[0]) - _FULL_WIDTH_OFFSET), text)
    return _END_OF_WORD.sub(r"\1 ", text.translate(_FROM_FULL_WIDTH))


def expand_myriads(text: str) -> str:
    """`text` with 12000 for 1万2000."""
    return re.sub(rf"(?<![\d.]){NUMBER_IN_MYRIADS}", _format_myriads, text)


def _format_myriads(match: re.Match[str]) -> str:
    total = Decimal((match["rest"] or "0").replace(",", ""))
    for number, myriad in re.findall(_MYRIAD_PART, match["myriads"]):
        total += Decimal(number.replace(",", "")) * _MYRIADS[myriad]
    return f"{total.normalize():f}"
