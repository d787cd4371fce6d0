"""An engine passes from one sampler to the next, and engines that start together compile once."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from unittest.mock import Mock

import pytest

from minrl.config import ModelConfig, RolloutConfig, TrialConfig
from minrl.core.errors import SyncError
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.sampling import vllm_engine
from minrl.trainer.sampling.vllm_reuse import keep_vllm_running, release_engine, take_kept_engine
from tests.hot_path import build_vllm, with_weights

PROBLEMS = [Problem(f"p{index}", f"{index}+7=", "", "set", "level") for index in range(2)]


def build_engine(can_serve=True, has_failed=False):
    return Mock(has_failed=has_failed, settings=Mock(can_serve=lambda request: can_serve))


def test_an_engine_ends_with_the_outermost_block():
    engine = build_engine()
    with keep_vllm_running():
        with keep_vllm_running():
            release_engine(engine)
        assert take_kept_engine("request") is engine
        assert take_kept_engine("request") is None
        release_engine(engine)
        engine.close.assert_not_called()
    engine.close.assert_called_once()


@pytest.mark.parametrize("engine", [build_engine(can_serve=False), build_engine(has_failed=True)])
def test_an_unsuitable_engine_ends_before_another_starts(engine):
    with keep_vllm_running():
        release_engine(engine)
        assert take_kept_engine("request") is None
        engine.close.assert_called_once()


def test_one_engine_compiles_and_the_others_then_start_together(tmp_path, monkeypatch):
    monkeypatch.setattr(vllm_engine, "version", lambda package: "1")
    compiled, others = [], threading.Barrier(3, timeout=20)

    def start(share):
        with vllm_engine._wait_for_first_compilation(tmp_path, {"max_num_seqs": 256, "gpu_memory_utilization": share}):
            if compiled:
                others.wait()
            else:
                threading.Event().wait(0.2)
                compiled.append(share)

    with pytest.raises(RuntimeError), vllm_engine._wait_for_first_compilation(tmp_path, {"max_num_seqs": 256}):
        raise RuntimeError("a start that fails has compiled nothing")
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(start, [0.1, 0.2, 0.3, 0.4]))
    assert len(compiled) == 1


@pytest.mark.vllm
def test_the_next_model_gets_none_of_the_weights_and_ends_of_the_last(tmp_path, monkeypatch):
    tokenizer = build_character_tokenizer()
    config = TrialConfig(rollout=RolloutConfig(max_response_length=4, max_prompt_length=20))
    for seed, name in enumerate(("first", "second")):
        model = build_model(ModelConfig(hidden_size=32, num_layers=1, num_heads=1), tokenizer, seed)
        if name == "first":
            model.generation_config.eos_token_id = list(range(model.config.vocab_size))
        model.save_pretrained(tmp_path / name)
        tokenizer.save_pretrained(tmp_path / name)

    def open_sampler(name):
        return closing(build_vllm(tmp_path / name, config, prompt_tokens=20))

    with open_sampler("second") as alone:
        expected = with_weights(alone, tmp_path / "second").sample(PROBLEMS, 2, 0)
    with keep_vllm_running():
        with open_sampler("first") as first:
            with_weights(first, tmp_path / "first")
            assert {len(rollout.response_ids) for group in first.sample(PROBLEMS, 2, 0) for rollout in group} == {1}
        with open_sampler("second") as second:
            assert second.backend._engine is first.backend._engine
            with pytest.raises(SyncError, match="was not given weights"):
                second.sample(PROBLEMS, 2, 0)
            with_weights(second, tmp_path / "second")
            assert second.sample(PROBLEMS, 2, 0) == expected
            monkeypatch.setattr(
                second.backend._engine._llm.llm_engine, "step", Mock(side_effect=RuntimeError("out of memory"))
            )
            with pytest.raises(RuntimeError):
                second.sample(PROBLEMS, 2, 0)
        assert not hasattr(second.backend._engine, "_llm"), "its requests are still there, so it has ended"
