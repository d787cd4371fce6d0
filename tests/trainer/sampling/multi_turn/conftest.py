"""Episodes with a scripted policy, and trials with a real one."""

from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.custom_code.open_episodes import OPEN_EPISODES, close_episodes
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from tests.small_model import write_model

HERE = Path(__file__).parent
PROBLEM = Problem("p", "Q", "7", "set", "level")
SPECIALS = ["<|im_start|>", "<|im_end|>", "<|eot_id|>"]
# Our own templates, with the habits of public ones: a line end after the end token, and tools as JSON or XML.
_MESSAGES = """{% for m in messages %}<|im_start|>{{ m.role }}
{{ m.content }}CALLS<|im_end|>
{% endfor %}<|im_start|>assistant{{ '\\n' }}"""
_TOOLS = "{% for t in tools or [] %}{{ t.function.name }}: {{ t.function.description }};{% endfor %}"
_EACH = "{% for c in m.tool_calls or [] %}CALL{% endfor %}"
_JSON = "<tool_call>{{ c.function | tojson }}</tool_call>"
_XML = (
    "<tool_call><function={{ c.function.name }}>{% for k, v in c.function.arguments.items() %}"
    "<parameter={{ k }}>{{ v }}</parameter>{% endfor %}</function></tool_call>"
)
_ALONE = (
    "{% if m.tool_calls | length > 1 %}{{ raise_exception('one') }}{% endif %}"
    '{"name": "{{ c.function.name }}", "parameters": {{ c.function.arguments | tojson }}}'
)


def with_calls(call):
    return _TOOLS + _MESSAGES.replace("CALLS", _EACH.replace("CALL", call))


TEMPLATES = {
    "plain": None,
    "no tools": _MESSAGES.replace("CALLS", ""),
    "json": with_calls(_JSON),
    "xml": with_calls(_XML),
    "alone": with_calls(_ALONE).replace("<|im_end|>", "<|eot_id|>"),
    "unknown": with_calls("CALL {{ c.function.name }} WITH {{ c.function.arguments | tojson }}"),
    "base": with_calls(_JSON),  # its files do not list the template's end of a turn
    "unusual base": with_calls(_JSON).replace("<|im_end|>", "<|over|>"),
    "switch": with_calls(_JSON) + "{% if enable_thinking is false %}<think>\n\n</think>\n\n{% endif %}",
    "forgets": with_calls(_JSON).replace("m.content", "m.content.split('</think>')[-1]"),
}
COUNTER = [
    "task=own", "task.name=counter_task:Counter", "task.max_turns=4", "algorithm=grpo", "model.hidden_size=32",
    "model.intermediate_size=64", "model.num_layers=1", "model.num_heads=1", "model.base.skill_steps=70",
    "model.base.habit_steps=5", "rollout.prompts_per_step=8", "rollout.max_response_length=40", "trainer.steps=4",
    "trainer.updates_per_step=2", "trainer.checkpoint_every=2", "optim.warmup_updates=0", "optim.lr=0.001",
    "evaluation.every=2", "evaluation.problems=6", "evaluation.record_problems=2", "evaluation.final_k=2",
]  # fmt: skip


class Scripted(RolloutSource):
    """Writes the given texts, one for each turn, each with an end token. `contexts` are what it has read."""

    def __init__(self, rules, texts):
        self.rules, self.texts, self.contexts = rules, iter(texts), []

    def sample(self, problems, n, seed, sampling=None):
        tokenizer = self.rules.tokenizer
        tokens = (*tokenizer(next(self.texts), add_special_tokens=False)["input_ids"], tokenizer.eos_token_id)
        groups = []
        for problem in problems:
            self.contexts.append(tokenizer.decode(problem.tokens))
            begun = problem.tokens[problem.turn_start :]
            turn = tokens[: self.rules.stop_condition.find_turn_length(begun + tokens) - len(begun)]
            reason = "stop" if len(turn) <= problem.limit else "length"
            groups.append([Rollout(problem, i, problem.tokens, turn[: problem.limit], "", reason) for i in range(n)])
        return groups


@pytest.fixture(scope="session")
def models(tmp_path_factory):
    """A folder for each of `TEMPLATES`, with a tokenizer of characters."""
    from transformers import AutoConfig

    from minrl.trainer.models.build import build_character_tokenizer

    folders = {}
    for name, template in TEMPLATES.items():
        folder = folders[name] = write_model(tmp_path_factory.mktemp("model"), positions=2048)
        (folder / "chat_template.jinja").unlink()
        tokenizer = build_character_tokenizer()
        if template is not None:
            end = "<|eot_id|>" if name == "alone" else "<|im_end|>"
            end = tokenizer.eos_token if "base" in name else end
            tokenizer.add_special_tokens({"additional_special_tokens": [*SPECIALS, "<|over|>"], "eos_token": end})
            tokenizer.chat_template = template
            AutoConfig.from_pretrained(folder, vocab_size=len(tokenizer)).save_pretrained(folder)
        tokenizer.save_pretrained(folder)
    return folders


@pytest.fixture
def play(models):
    """Plays one episode of a task, or `n`, in which the policy writes `texts`. Returns the first rollout."""

    def played(task, texts, *settings, model="plain", problem=PROBLEM, n=1, seed=0):
        config = compose(["rollout.max_response_length=600", *settings])
        played.warnings = []
        played.rules = EpisodeRules(config, task, models[model], warn=played.warnings.append)
        played.policy = Scripted(played.rules, texts)
        [played.group] = EpisodeSampler(played.policy, played.rules).sample([problem], n, seed)
        return played.group[0]

    yield played
    close_episodes(list(OPEN_EPISODES))


@pytest.fixture
def runs(tmp_path, bases_dir):
    (tmp_path / "runs").mkdir()
    (tmp_path / "runs" / ".bases").symlink_to(bases_dir)
    return tmp_path / "runs"


@pytest.fixture
def counter(monkeypatch):
    """The settings of a short trial on `counter_task`."""
    monkeypatch.syspath_prepend(str(HERE))
    monkeypatch.setenv("PYTHONPATH", f"{HERE}:{HERE.parents[3]}")
    return COUNTER
