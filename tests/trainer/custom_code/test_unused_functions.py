"""An edit counts as harmless only if the trial cannot reach the edited function."""

import pytest

from minrl.trainer.custom_code.unused_functions import differs_only_in_unused_functions, list_names_in_settings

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
        ("def first(): pass\ndef ideas(): return VALUE", True),  # it has the name of its file
        ("def first(): pass\ndef grpo(): return VALUE", True),  # and this one that of a preset
        ("def first(batch): return batch.other" + OTHER, True),
        ("def first(other): return {'other': other}" + OTHER, True),
        ("def first():\n    def inner(): return other()" + OTHER, False),
        ("class Task:\n    other = other\ndef first(): pass" + OTHER, False),
        ("from helper import used, other\ndef first(): used()", True),
        ("def first():\n    from helper import other as local\n    local()", False),
        ("import helper\ndef first(): helper.other()", False),
        ("import helper as h\nfrom ideas import h as again\ndef first(): again.other()", False),
        ("def first(): locate('ideas.other')" + OTHER, False),
        ("def first(): run(['python', '-c', 'from ideas import other; other()'])" + OTHER, False),
        ("CLIP = [-VALUE]\ndef first(): pass\ndef second(): return CLIP", True),
        ("CLIP: int = VALUE\ndef first(clip=CLIP): pass", False),
        ("CLIP = VALUE\nTWICE = 2 * CLIP\ndef first(): return TWICE", False),
        ("CLIP = register(VALUE)\ndef first(): pass", False),
    ],
)
def test_an_edit_is_harmless_only_in_an_unreachable_function(tmp_path, ideas, is_harmless):
    files = {"ideas.py": ideas, "helper.py": "def used(): pass" + OTHER}
    before, after = (
        {str(tmp_path / name): text.replace("VALUE", value).encode() for name, text in files.items()} for value in "12"
    )
    settings = {"algorithm.loss": "ideas:first", "algorithm.name": "grpo", "algorithm.loss_params.f": "in_parameter"}
    assert differs_only_in_unused_functions(before, after, list_names_in_settings(settings)) is is_harmless
