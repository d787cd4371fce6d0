"""Real steps on the tiny task, and plain references for what they compute."""

import textwrap
from contextlib import ExitStack

import pytest
import torch
from transformers import AutoModelForCausalLM

import minrl
from minrl.trainer.trial.base_models.ensure import ensure_base_model


@pytest.fixture
def opened(tiny_overrides, bases_dir, tmp_path):
    """`minrl.open_step` for GRPO on the tiny task, with further settings."""
    (tmp_path / "runs").mkdir()
    (tmp_path / "runs" / ".bases").symlink_to(bases_dir)
    with ExitStack() as stack:
        yield lambda *settings: stack.enter_context(
            minrl.open_step(tiny_overrides, "algorithm=grpo", *settings, runs_dir=tmp_path / "runs")
        )


@pytest.fixture(scope="session")
def base(tiny_config, bases_dir):
    return ensure_base_model(tiny_config(), bases_dir)


@pytest.fixture(scope="session")
def teacher(base, tmp_path_factory):
    """The base model with noise on its weights."""
    folder, model, noise = tmp_path_factory.mktemp("teacher"), plain_model(base), torch.Generator().manual_seed(0)
    for weight in model.parameters():
        weight.data += 0.03 * torch.randn(weight.shape, generator=noise)
    model.save_pretrained(folder)
    for file in base.glob("tokenizer*"):
        (folder / file.name).write_bytes(file.read_bytes())
    return folder


@pytest.fixture
def module(tmp_path, monkeypatch):
    """Writes a module into the current folder."""
    monkeypatch.chdir(tmp_path)
    return lambda name, text: (tmp_path / f"{name}.py").write_text(textwrap.dedent(text).lstrip())


def plain_model(folder):
    return AutoModelForCausalLM.from_pretrained(folder, dtype=torch.float32, attn_implementation="eager")


def plain_distribution(model, tokenizer, prompt, tokens):
    """The log-probabilities [T, V] before each token, by one plain forward pass."""
    ids = tokenizer(prompt, add_special_tokens=False)["input_ids"]
    return model(torch.tensor([[*ids, *tokens]])).logits[0, len(ids) - 1 : -1].log_softmax(-1)


def plain_logprobs(model, tokenizer, response, prompt=None):
    found = plain_distribution(model, tokenizer, prompt or response.problem.prompt, response.tokens)
    return found[range(len(response.tokens)), response.tokens]


def flat(groups):
    return [response for group in groups for response in group]
