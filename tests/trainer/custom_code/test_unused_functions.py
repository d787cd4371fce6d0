"""An edit counts as harmless only if the trial cannot reach the edited function."""

import pytest

from minrl.trainer.custom_code.unused_functions import differs_only_in_unused_functions

OTHER = "\ndef other(): return VALUE"


@pytest.mark.parametrize(
    ("ideas", "is_harmless"),
    [
        ("def first(): pass" + OTHER, True),
        ("import helper\ndef first(): helper.used()", True),
        ("def first(): pass\ndef second(): return other()" + OTHER, True),
        ("def first(): return VALUE", False),
        ("def first(): second()\ndef second(): other()" + OTHER, False),
        (OTHER + "\nTABLE = [other]\ndef first(): pass", False),
        ("def first(): pass\n@register" + OTHER, False),
        ("def first(): pass\ndef second(x=print(VALUE)): pass", False),
        ("def first(name): globals()['ot' + name]()" + OTHER, False),
        ("import sys\ndef first(name): getattr(sys.modules[__name__], name)()" + OTHER, False),
        ("import helper as h\ndef first(name): getattr(h, name)()", False),
        ("from helper import other as renamed\ndef first(): renamed()", False),
        ("from helper import *\ndef first(): other()", False),
        ("def first(): pass\ndef in_parameter(): return VALUE", False),
        ("def first(", False),
    ],
)
def test_an_edit_is_harmless_only_in_an_unreachable_function(tmp_path, ideas, is_harmless):
    files = {"ideas.py": ideas, "helper.py": "def used(): pass" + OTHER}
    before, after = (
        {str(tmp_path / name): text.replace("VALUE", value).encode() for name, text in files.items()} for value in "12"
    )
    assert differs_only_in_unused_functions(before, after, "ideas:first in_parameter") is is_harmless
