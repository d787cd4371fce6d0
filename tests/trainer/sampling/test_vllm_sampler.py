"""vLLM itself, on the CPU: it must say of its samples what the engine says, after every hand-over of the weights."""

import json
import random
from collections import Counter
from collections.abc import Iterator, Sequence
from copy import copy
from dataclasses import dataclass, replace
from pathlib import Path
from unittest import mock

import pytest
import torch
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, EngineConfig, ModelConfig, OptimConfig, RolloutConfig, TrialConfig
from minrl.config.sampling import GREEDY, SamplingOptions
from minrl.core import keys
from minrl.core.errors import ConfigError, SyncError
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_policy
from minrl.trainer.models.lora import add_lora_adapters
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.sampling import SampleRequest
from minrl.trainer.sampling.sampler import Sampler
from minrl.trainer.sampling.vllm_limits import check_vllm_architecture
from minrl.trainer.step.sync_check import check_sampler_sync
from tests.hot_path import build_transformers, build_vllm
from tests.vllm_on_cpu import CPU_OPTIONS

pytestmark = pytest.mark.vllm

CPU = torch.device("cpu")
# Heads of 32 are vLLM's smallest.
SHAPE = ModelConfig(hidden_size=64, intermediate_size=128, num_layers=2, num_heads=2, max_positions=600)
ROLLOUT = RolloutConfig(max_response_length=12, max_prompt_length=500)
PROMPT_TOKENS = 120
CACHE_BLOCKS = 40  # of 32 tokens. A token takes 1 KiB
EOS, SEMICOLON = build_character_tokenizer().eos_token_id, *build_character_tokenizer()(";")["input_ids"]
PROBLEMS = [Problem(f"p{i}", f"{i}+{7 * i}=", "", "set", "level") for i in range(16)]
FEW = PROBLEMS[:3]  # each sampled token takes 10 ms


@dataclass
class Pair:
    """A generator and an engine that began with the same base."""

    generator: Sampler
    engine: TorchEngine

    def sampled(self, seed: int = 0, problems: Sequence[Problem] = FEW, n: int = 2) -> list[Rollout]:
        return [rollout for group in self.generator.sample(problems, n, seed) for rollout in group]

    def update(self, rollouts: Sequence[Rollout]) -> None:
        """One optimizer step that moves every weight."""
        samples = tuple(TrainingSample(i, rollout, 1.0 if i % 3 else -1.0) for i, rollout in enumerate(rollouts))
        mini = MiniBatch(samples, tuple(len(rollout.response_ids) for rollout in rollouts))
        self.engine.update(mini, self.engine.score(rollouts), AlgorithmConfig(), lr=2e-3)

    def compared(self, progress: TrialProgress, seed: int = 0) -> dict[str, float]:
        rollouts = self.sampled(seed)
        return check_sampler_sync(rollouts, self.engine.score(rollouts), progress)


def written_base(folder: Path, shape: ModelConfig) -> Path:
    """A random model with several ends, two of them tokens that it says often where it says what is most likely."""
    tokenizer = build_character_tokenizer()
    model = build_model(shape, tokenizer, seed=1)
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    likely = Counter(token for said in greedy(model, []) for token in said[2:])
    ends = {EOS, SEMICOLON, *(token for token, _ in likely.most_common(2))}
    (folder / "generation_config.json").write_text(json.dumps({"eos_token_id": sorted(ends)}))
    return folder


def greedy(model: PreTrainedModel, ends: Sequence[int]) -> list[list[int]]:
    """What transformers' own ``generate`` says to each problem, one by one, until one of `ends`."""
    said = []
    for problem in PROBLEMS:
        prompt = torch.tensor([build_character_tokenizer()(problem.prompt)["input_ids"]])
        settings = {"max_new_tokens": ROLLOUT.max_response_length, "do_sample": False, "pad_token_id": 0}
        told = model.generate(
            prompt, attention_mask=torch.ones_like(prompt), eos_token_id=list(ends) or None, **settings
        )
        said.append(told[0, prompt.shape[1] :].tolist())
    return said


def ends_in(base: Path) -> set[int]:
    return set(json.loads((base / "generation_config.json").read_text())["eos_token_id"])


def started(base: Path) -> Sampler:
    with mock.patch.dict(CPU_OPTIONS, kv_cache_memory_bytes=CACHE_BLOCKS * 32 * 1024):
        return build_vllm(base, TrialConfig(rollout=ROLLOUT), PROMPT_TOKENS)


def engine_of(base: Path) -> TorchEngine:
    policy, reference = (load_policy(base, torch.float32) for _ in range(2))
    return TorchEngine(policy, reference, EngineConfig(), OptimConfig(), ROLLOUT.max_response_length, CPU)


@pytest.fixture(scope="module")
def base(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return written_base(tmp_path_factory.mktemp("base"), SHAPE)


@pytest.fixture(scope="module")
def shared(base: Path) -> Iterator[Sampler]:
    """One start for all tests that need it; its weights are set by each."""
    generator = started(base)
    yield generator
    generator.close()


@pytest.fixture
def pair(base: Path, shared: Sampler) -> Pair:
    engine = engine_of(base)
    shared.backend.load_weights(engine.weights())
    return Pair(shared, engine)


# --- samples ----------------------------------------------------------------------------------------------------------


@pytest.mark.release
def test_responses_end_with_one_of_the_models_ends_or_at_the_maximal_length(pair: Pair, base: Path) -> None:
    """All ends but one are ordinary characters, which nothing but the model's generation settings makes ends."""
    ends, rollouts = ends_in(base), pair.sampled(0, PROBLEMS, 8)
    assert {rollout.finish_reason for rollout in rollouts} == {"stop", "length"}
    assert {rollout.response_ids[-1] for rollout in rollouts if rollout.finish_reason == "stop"} == ends
    for rollout in rollouts:
        assert rollout.logprobs is not None
        assert len(rollout.logprobs) == len(rollout.response_ids)
        assert (rollout.response_ids[-1] in ends) == (rollout.finish_reason == "stop")
        assert not ends & set(rollout.response_ids[:-1])
        assert ";" not in rollout.response
        if rollout.finish_reason == "length":
            assert len(rollout.response_ids) == ROLLOUT.max_response_length


@pytest.mark.release
def test_vllm_the_embedded_sampler_and_transformers_itself_stop_at_the_same_tokens(pair: Pair, base: Path) -> None:
    """With logits a thousand times as large there is but one response to draw, and all three say it."""
    policy = load_policy(base, torch.float32)
    with torch.no_grad():
        policy.get_parameter("model.norm.weight").mul_(1000)
    pair.generator.backend.load_weights(
        (name, weight.detach()) for name, weight in policy.named_parameters(remove_duplicate=False)
    )
    embedded = build_transformers(policy, build_character_tokenizer(), ROLLOUT)
    by_vllm, by_embedded = (
        [group[0].response_ids for group in generator.sample(PROBLEMS, 1, seed=0)]
        for generator in (pair.generator, embedded)
    )
    by_transformers = [tuple(said) for said in greedy(policy, policy.generation_config.eos_token_id)]
    assert by_vllm == by_embedded == by_transformers
    assert len({said[-1] for said in by_vllm} & ends_in(base)) >= 2, "different ends are met"
    assert len({len(said) for said in by_vllm}) > 2, "at different places"


def test_groups_come_in_the_order_of_the_problems(pair: Pair) -> None:
    groups = pair.generator.sample(FEW, 3, seed=0)
    assert [[(r.problem, r.sample_index) for r in group] for group in groups] == [
        [(problem, i) for i in range(3)] for problem in FEW
    ]


def test_requests_that_share_a_batch_get_what_each_gets_alone(pair: Pair) -> None:
    requests = [SampleRequest(FEW, 2, 0), SampleRequest([], 2, 0), SampleRequest(FEW[:1], 1, 3, GREEDY)]
    alone = [pair.generator.sample(*request) for request in requests]
    for groups, expected in zip(pair.generator.sample_together(requests), alone, strict=True):
        assert [[r.response_ids for r in group] for group in groups] == [
            [r.response_ids for r in group] for group in expected
        ]


def test_the_same_seed_draws_the_same_samples_and_another_seed_others(pair: Pair) -> None:
    assert pair.sampled(5) == pair.sampled(5) != pair.sampled(6)


@pytest.mark.release
def test_what_is_drawn_for_a_problem_does_not_depend_on_the_batch(pair: Pair) -> None:
    whole = pair.generator.sample(PROBLEMS, 4, seed=9)
    alone = pair.generator.sample([PROBLEMS[11], PROBLEMS[3]], 2, seed=9)
    tokens = [[rollout.response_ids for rollout in group] for group in whole]
    assert [[rollout.response_ids for rollout in group] for group in alone] == [tokens[11][:2], tokens[3][:2]]
    assert len({tuple(rollout.response_ids) for rollout in whole[3]}) > 1, "the samples of a group differ"


@pytest.mark.release
def test_samples_come_from_the_policy_itself(pair: Pair) -> None:
    """On average a token drawn from pi has log-probability minus pi's entropy; not so under a top-p or a penalty."""
    rollouts = pair.sampled(0, PROBLEMS, 32)
    scores = pair.engine.score(rollouts)
    surprise = -torch.cat(list(scores.logprobs)) - torch.cat(list(scores.entropies))
    assert surprise.mean().abs() < 4 * surprise.std() / len(surprise) ** 0.5


# --- long prompts -----------------------------------------------------------------------------------------------------


def texts(number: int, length: int) -> list[Problem]:
    """Problems without a common beginning, which the cache would share."""
    rng = random.Random(number * length)
    return [Problem(f"t{i}", "".join(rng.choices("0123456789+-", k=length)), "", "set", "level") for i in range(number)]


def assert_says_the_same(pair: Pair, groups: Sequence[Sequence[Rollout]]) -> None:
    """The engine's log-probability of every token that was drawn."""
    rollouts = [rollout for group in groups for rollout in group]
    for rollout, logprobs in zip(rollouts, pair.engine.score(rollouts).logprobs, strict=True):
        assert rollout.logprobs == pytest.approx(logprobs.tolist(), abs=1e-4)


@pytest.mark.parametrize(("number", "length"), [(5, 46), (1, 450), (3, 500)])
def test_split_prompts_give_the_same_responses_with_asynchronous_scheduling(pair: Pair, number, length) -> None:
    scheduling = pair.generator.backend._engine._llm.llm_engine.vllm_config.scheduler_config
    assert scheduling.async_scheduling
    assert scheduling.enable_chunked_prefill
    assert number * length > scheduling.max_num_batched_tokens
    problems = texts(number, length)
    groups = pair.generator.sample(problems, 1, seed=3)
    assert [[rollout.problem for rollout in group] for group in groups] == [[problem] for problem in problems]
    assert_says_the_same(pair, groups)
    assert pair.generator.sample(problems[-1:], 1, seed=3)[0][0].response_ids == groups[-1][0].response_ids


def test_responses_that_outgrow_the_cache_are_drawn_all_the_same(pair: Pair) -> None:
    """The prompts fill the cache, and each response needs another block. So some must begin again."""
    problems = texts(CACHE_BLOCKS // 2 + 4, 62)
    scheduler = pair.generator.backend._engine._llm.llm_engine.engine_core.engine_core.scheduler
    with mock.patch.object(scheduler, "_preempt_request", wraps=scheduler._preempt_request) as preempt:
        groups = pair.generator.sample(problems, 1, 4, SamplingOptions(stops=False))
    assert preempt.called
    assert_says_the_same(pair, groups)
    alone = pair.generator.sample(problems[::6], 1, 4, SamplingOptions(stops=False))
    assert [group[0].response_ids for group in alone] == [group[0].response_ids for group in groups[::6]]


# --- weights ----------------------------------------------------------------------------------------------------------


def test_sampler_and_engine_agree_after_each_weight_sync(pair: Pair) -> None:
    progress = TrialProgress()
    for number in range(5):
        rollouts = pair.sampled(number)
        differences = check_sampler_sync(rollouts, pair.engine.score(rollouts), progress)
        assert differences["sync/logprob_diff/mean"] < 1e-4, f"hand-over {number}"
        before = pair.engine.score(rollouts).logprobs
        pair.update(rollouts)
        moved = torch.cat(list(pair.engine.score(rollouts).logprobs)) - torch.cat(list(before))
        assert moved.abs().mean() > 1e-3, "an update that changes nothing would test nothing"
        pair.generator.backend.load_weights(pair.engine.weights())
    assert progress.sync_floor is not None
    assert progress.sync_floor < 1e-5


@pytest.mark.release
def test_adapters_are_synced_merged(shared: Sampler, base: Path) -> None:
    pytest.importorskip("peft")
    policy, progress = load_policy(base, torch.float32), TrialProgress()
    add_lora_adapters(policy, ModelConfig(lora_rank=4), seed=0)
    engine = TorchEngine(policy, None, EngineConfig(), OptimConfig(), ROLLOUT.max_response_length, CPU)
    shared.backend.load_weights(engine.weights())
    pair = Pair(shared, engine)
    for number in range(3):
        assert pair.compared(progress, number)[keys.SYNC_LOGPROB_DIFF_MEAN] < 1e-4
        pair.update(pair.sampled(number))
        with pytest.raises(SyncError, match="does not sample from the trained weights"):
            pair.compared(progress, number)
        shared.backend.load_weights(engine.weights())
    assert pair.compared(progress)[keys.SYNC_LOGPROB_DIFF_MEAN] < 1e-4


def test_the_sync_check_fails_if_weights_are_not_copied(pair: Pair) -> None:
    progress = TrialProgress()
    pair.compared(progress)
    pair.update(pair.sampled())
    with pytest.raises(SyncError, match="does not sample from the trained weights"):
        pair.compared(progress)
    pair.generator.backend.load_weights(pair.engine.weights())
    pair.compared(progress)


@pytest.mark.parametrize(
    ("stale", "named"),
    [
        ("layers.1.self_attn.k_proj.weight", "layers.1.self_attn.qkv_proj.weight"),
        ("layers.0.mlp.down_proj.weight", "layers.0.mlp.down_proj.weight"),
        ("model.norm.weight", "model.norm.weight"),
    ],
)
def test_one_weight_that_does_not_arrive_is_found_although_it_differs_by_one_bit(pair, stale, named, monkeypatch):
    """The log-probabilities could not show this."""
    old = {name: weight.clone() for name, weight in pair.engine.weights()}
    new = {name: weight.nextafter(weight + 1) for name, weight in old.items()}
    outside = pair.generator.backend._engine._isolation.iter_with_trainer_groups

    def losing_one(weights):
        return outside((name, old[name] if name.endswith(stale) else weight) for name, weight in weights)

    monkeypatch.setattr(pair.generator.backend._engine._isolation, "iter_with_trainer_groups", losing_one)
    with pytest.raises(SyncError) as raised:
        pair.generator.backend.load_weights(new.items())
    assert str(raised.value).endswith(named)


def test_log_probabilities_come_only_for_the_problems_that_need_them(pair: Pair) -> None:
    expected = pair.generator.sample(PROBLEMS[:2], 4, 0)
    first, second = pair.generator.sample(PROBLEMS[:2], 4, 0, SamplingOptions(logprobs_of=frozenset([PROBLEMS[0].id])))
    assert first == expected[0]
    assert second == [replace(rollout, logprobs=None) for rollout in expected[1]]


def test_a_sampler_that_sleeps_gets_its_weights_before_each_call(pair, monkeypatch):
    """vLLM cannot sleep on a CPU. Here falling asleep destroys the weights, as it does on a GPU."""
    generator, calls = pair.generator, []
    pair.update(pair.sampled())
    generator.backend.load_weights(pair.engine.weights())
    expected = generator.sample(FEW, 1, 0)

    def sleep(level):
        calls.append(level)
        generator.backend._engine._llm.apply_model(lambda model: [weight.data.zero_() for weight in model.parameters()])

    backend = generator.backend
    monkeypatch.setattr(backend, "_sleeps", True)
    monkeypatch.setattr(backend._engine, "_asleep", set())
    monkeypatch.setattr(backend._engine._llm, "sleep", sleep)
    monkeypatch.setattr(backend._engine._llm, "wake_up", lambda tags: calls.extend(tags))
    following = copy(generator)
    following.follow(pair.engine)
    assert [following.sample(FEW, 1, 0) for _ in range(2)] == [expected] * 2
    assert following.sample([], 2, 0) == []
    assert calls == [2, "weights", "kv_cache", 2, "weights", "kv_cache", 2]
    with pytest.raises(SyncError, match="discarded"):
        generator.sample(FEW, 1, 0)


def test_no_prefix_of_earlier_weights_is_used_again(pair: Pair) -> None:
    """A prompt longer than a block of the cache, the same before and after the weights change."""
    problem, progress = Problem("long", "1+" * 99, "", "set", "level"), TrialProgress()
    for number in range(3):
        [group] = pair.generator.sample([problem], 3, seed=number)
        assert check_sampler_sync(group, pair.engine.score(group), progress)[keys.SYNC_LOGPROB_DIFF_MEAN] < 1e-4
        pair.update(group)
        pair.generator.backend.load_weights(pair.engine.weights())


def test_a_prompt_that_is_too_long_is_named(pair: Pair) -> None:
    long = Problem("long", "1" * 501, "", "set", "level")
    with pytest.raises(ConfigError, match=r"problem long, has 501 tokens, and rollout.max_prompt_length allows 500"):
        pair.generator.sample([PROBLEMS[0], long], 1, seed=0)


# --- what it refuses --------------------------------------------------------------------------------------------------


def test_only_a_model_that_vllm_cannot_run_is_rejected() -> None:
    for native_or_not in ("Qwen2ForCausalLM", "LlamaForCausalLM", "SmolLM3ForCausalLM", "HeliumForCausalLM"):
        check_vllm_architecture([native_or_not])
    with pytest.raises(ConfigError, match="vLLM has no model XLNetLMHeadModel: set rollout=transformers"):
        check_vllm_architecture(["XLNetLMHeadModel"])
