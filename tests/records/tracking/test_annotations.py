"""A description in MLflow follows the results, and keeps what a user has written in it."""

from types import SimpleNamespace

import pytest

from minrl.core import keys
from minrl.records.tracking.annotations import build_description_tags
from minrl.records.tracking.sending import MAX_TAG_LENGTH

OLD, NEW = "**a is better**\n\n- a 30.6%\n- b 20.0%", "**b is better**\n\n- a 29.4%"


def describe(tags: dict[str, str], text: str) -> dict[str, str]:
    return tags | build_description_tags(SimpleNamespace(data=SimpleNamespace(tags=tags)), text)


@pytest.mark.parametrize(
    "edited",
    [
        f"{OLD}\n\nMy note",
        f"{OLD} My note",
        f"My note\n{OLD}",
        OLD.replace("30.6%", "30.6% My note"),
        OLD.replace("- a 30.6%", "My note").replace("\n", "\r\n"),
    ],
)
def test_a_note_stays_below_each_new_result(edited: str) -> None:
    tags = describe(describe({}, OLD) | {keys.TAG_NOTE: edited}, NEW)
    assert tags[keys.TAG_NOTE] == f"{NEW}\n\nMy note"
    assert describe(tags, NEW) == tags
    long = describe(tags, "x" * 9000)[keys.TAG_NOTE]
    assert (len(long), long.endswith("My note")) == (MAX_TAG_LENGTH, True)


def test_a_note_below_the_text_of_an_earlier_release_is_found() -> None:
    tags = {keys.TAG_NOTE: f"{OLD} My note", keys.TAG_NOTED: describe({}, OLD)[keys.TAG_NOTED]}
    assert describe(tags, NEW)[keys.TAG_NOTE] == f"{NEW}\n\nMy note"


def test_a_description_that_a_user_has_replaced_stays() -> None:
    assert describe(describe({}, OLD) | {keys.TAG_NOTE: "Mine"}, NEW)[keys.TAG_NOTE] == "Mine"
