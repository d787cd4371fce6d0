"""Recognises dates in answers: 5-Jan is neither 5 nor a difference. Often a spreadsheet has made it of 1-5. Pure."""

import re

_MONTH = r"(?:jan|feb|mar|apr|may|jun|jul|aug|sep|sept|oct|nov|dec)[a-z]*\.?"
_DATE = re.compile(
    rf"\d{{1,2}}[- ]{_MONTH}(?:[- ,]+(?:\d\d|\d{{4}}))?|{_MONTH}-\d{{1,4}}|{_MONTH} \d{{1,2}}(?:, ?| )\d{{4}}"
    r"|(?:1[89]|20)\d\d-\d\d-\d\d(?:[ t]\d\d:\d\d(?::\d\d(?:\.\d+)?)?)?|\d{1,2}([/.])\d{1,2}\1(?:1[89]|20)\d\d",
    re.IGNORECASE,
)


def is_date(text: str) -> bool:
    """Whether `text` is a date, like ``5-Jan``, ``Feb-50``, ``2025-01-05 00:00:00`` or ``1/5/2025``."""
    return _DATE.fullmatch(text.strip()) is not None
