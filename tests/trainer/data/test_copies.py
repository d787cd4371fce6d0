"""A held-out question is found in any template, and problems that only share a template are not copies."""

import itertools

import pytest

from minrl.core.rollout import Problem, Turn
from minrl.trainer.data.copies import find_copies, select_trained_problems
from minrl.trainer.data.prepared import PreparedProblem


def make_row(prompt, answer="5", system=None, turns=()):
    return PreparedProblem("id", prompt, str(answer), "", "", "", system, turns)


def find_pairs(train, heldout):
    return [(copy.row, copy.original) for copy in find_copies(train, [heldout])]


def ask(n):
    return f"A shop has {n} lamps. It sells {n} of them, and gets 5. How many lamps are left?"


FORMS = [
    lambda text: {"prompt": text},
    lambda text: {"prompt": text.lower().removesuffix("?")},
    lambda text: {"prompt": f"{text} Let's think step by step."},
    lambda text: {"prompt": f"{text.removesuffix('?')} Use at most 50 words"},
    lambda text: {"prompt": f"Question: {text}\nAnswer:"},
    lambda text: {"prompt": f"Rechne genau. Aufgabe: {text} Antworte kurz!"},
    lambda text: {"prompt": f"Can you help me? **{text}**\n\nRound to 2 digits."},
    lambda text: {"prompt": f"<|im_start|>system\nBe kind<|im_end|>\n<|im_start|>user\n{text}<|im_end|>\n"},
    lambda text: {"prompt": text, "system": "You are a tutor."},
    lambda text: {"prompt": text, "turns": (Turn("user", "What is 1+1?"), Turn("assistant", "2"))},
    lambda text: {"prompt": "Go on.", "turns": (Turn("user", text), Turn("assistant", "Hm."))},
]


@pytest.mark.parametrize("held_form", FORMS)
def test_the_question_is_found_in_any_two_templates(held_form):
    """All rows have the same answer, and differ only in a number."""
    heldout = [make_row(**held_form(ask(n))) for n in (2, 3, 40)]
    for form in FORMS:
        assert find_pairs([make_row(**form(ask(n))) for n in range(25)], heldout) == [(2, 0), (3, 1)], form("Q")


@pytest.mark.parametrize(
    ("trained", "held", "is_copy"),
    [
        ("What is 2+3?", "2+3", True),
        ("Problem 17. What is $2 + 3$? Put it in \\boxed{}.", "Q: what is 2+3? Think step by step.", True),
        ("Name its rank: Paris. Be quick", "Paris", True),
        ("请回答小明有几个苹果", "小明有几个苹果", True),
        ("Tom\u2019s age, please", "Tom's age please", True),
        ("12+3", "2+3", False),
        ("What is 2+30?", "What is 2+3?", False),
        ("What is 2+3.5?", "What is 2+3?", False),
        ("What is 2+3+0?", "What is 2+3?", False),
        ("What is 1*2+3?", "2+3", False),
        ("What is the maximum of 5, 2, 3?", "What is the maximum of 5, 2?", False),
        ("Add 1 21", "Add 12 1", False),
        ("How many letters has Paris in French?", "Paris", False),
        ("?", "!", False),
    ],
)
def test_a_question_must_be_whole(trained, held, is_copy):
    assert bool(find_pairs([make_row(trained)], [make_row(held)])) is is_copy
    if is_copy and len(held) > len("Paris"):
        assert find_pairs([make_row(held)], [make_row(trained)])


@pytest.mark.parametrize(
    ("longer", "question"),
    [
        ("What is the smallest prime factor of 1024?", "What is the smallest prime?"),
        ("Question: What is the smallest prime factor? Think step by step.", "Q: what is the smallest prime"),
        ("In base 10, what is 3 * 4 rounded up to a multiple of 6?", "What is 3 * 4?"),
        ("In base 16, what is 2 + 3?", "What is 2 + 3?"),
        ("What is the absolute value of 2+3?", "2+3"),
        ("Find x if x + 3 = 10y and y = 1.", "Find x if x + 3 = 10."),
        ("Solve x + 2 = 5, where x is a prime.", "Solve x + 2 = 5."),
        ("Compute 5! / 1", "Compute 5!"),
        ("How many sides does a hexagon have more than a circle?", "How many sides does a hexagon have?"),
        ("Ann has 5 pens. How many has she after she buys and sells one?", "Ann has 5 pens. How many has she?"),
        ("Only one half of the class has 5 pens. Is it so?", "The class has 5 pens. Is it so?"),
        ("小明有几个苹果和梨", "小明有几个苹果"),
    ],
)
def test_a_part_of_a_longer_sentence_is_another_question(longer, question):
    assert find_pairs([make_row(longer)], [make_row(question)]) == []
    assert find_pairs([make_row(question)], [make_row(longer)]) == []


@pytest.mark.parametrize(
    "form",
    [
        "Solve this: {}",
        "Q:{}?A:",
        "Rechne genau {} Antworte kurz",
        "Can you tell me {}, please",
        "Problem 7 {} (5 points)",
        "{}, and give your answer to 2 places",
        "{} let's think step by step",
        "{}/no_think",
        "{}? Then check it.",
        '{{"input": "{}", "level": 3}}',
        "{} factor of 8? No. {}?",
    ],
)
def test_a_whole_question_needs_no_punctuation_around_it(form):
    question = "What is the smallest prime"
    for text in [question] if "Rechne" in form else [question, question.lower()]:
        wrapped, plain = make_row(form.format(text, text)), make_row(f"{question}?")
        assert find_pairs([wrapped], [plain]) == find_pairs([plain], [wrapped]) == [(0, 0)]


def test_the_words_of_a_template_may_lead_into_the_question():
    train = [make_row(f"Berechne bitte {n}+3", n + 3) for n in range(5)]
    assert find_pairs(train, [make_row("2+3")]) == [(2, 0)]


def test_a_story_may_have_two_more_words():
    story = "students went by 8 buses. Each took 45. How many went"
    assert find_pairs([make_row(f"Third-grade {story} in all?")], [make_row(f"{story}?")])
    assert not find_pairs([make_row(f"{story} by 2?")], [make_row(f"{story}?")])


@pytest.mark.parametrize(
    ("answer", "is_copy"),
    [("72.0", True), ("#### 72", True), ("So 8*9 is \\boxed{72}.", True), ("$72", True), ("7.2", False), ("", False)],
)
def test_the_answer_must_be_the_same_in_any_spelling(answer, is_copy):
    assert bool(find_pairs([make_row("What is 8*9? Be quick.", answer)], [make_row("What is 8*9?", 72)])) is is_copy


def test_sentences_that_recur_do_not_make_copies():
    names, numbers = ("Tom", "Ann", "Bo"), ("two", "three", "four")
    rows = [
        make_row(f"{name} has {one} pens. Then come {other} more. Is that enough?", "yes")
        for name, one, other in itertools.product(names, numbers, numbers)
    ]
    assert find_pairs(rows[1::2], rows[::2]) == []


def test_another_question_about_the_same_story_is_no_copy():
    heldout = [make_row(f"Ann has {2 * n} pens and sells {n}. How many are left?", n) for n in range(5)]
    train = [make_row(f"Ann has {2 * n} pens and sells {n}. How many are sold?", n) for n in range(9)]
    assert find_pairs(train, heldout) == []


def test_without_answers_only_the_templates_may_differ():
    heldout = [make_row(f"Write a poem on {n} cats. Make it rhyme.", "") for n in range(3)]
    train = [make_row(f"Task: Write a poem on {n} cats.", "") for n in range(2, 9)]
    assert find_pairs([*train, make_row("Task: Write a poem on 1 cats. Add a dog.", "")], heldout) == [(0, 2)]


def test_an_evaluation_loses_every_trained_problem_but_no_other_game():
    def make_problem(prompt, hidden=""):
        return Problem(prompt + hidden, prompt, "5", "set", "easy", hidden=hidden)

    heldout = [make_problem("2+3"), make_problem("Add 2+3"), make_problem("1+4"), make_problem("Guess.", "cat")]
    train = [make_problem("Add 2+3. Be quick."), make_problem("Guess.", "cat dog")]
    assert select_trained_problems(train, heldout) == heldout[:2]
