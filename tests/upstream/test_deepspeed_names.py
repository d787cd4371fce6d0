"""The private names of DeepSpeed that minrl uses. tests/trainer/engines shows that they work."""

import inspect

import pytest

pytestmark = pytest.mark.upstream


def test_counters() -> None:
    """ZeRO-3 counts modules in a default argument, and parameters in a class. User:
    trainer/engines/deepspeed_shard.py resets both.
    """
    from deepspeed.runtime.zero.parameter_offload import DeepSpeedZeRoOffload
    from deepspeed.runtime.zero.partition_parameters import Init

    method = DeepSpeedZeRoOffload._register_deepspeed_module
    assert method.__defaults__[0] is inspect.signature(method).parameters["count"].default
    assert [type(each) for each in method.__defaults__[0]] == [int]
    assert isinstance(vars(Init)["param_id"], int)


def test_optimizer_state() -> None:
    """ZeRO-1 and ZeRO-2 link the optimizer's state only while a flag is false. User:
    trainer/engines/deepspeed_state.py clears it after it has replaced the state.
    """
    from deepspeed.runtime.zero.stage_1_and_2 import DeepSpeedZeroOptimizer

    source = inspect.getsource(DeepSpeedZeroOptimizer._lazy_init_hp_params_optimizer_state)
    assert "if not self._hp_optimizer_states_linked" in source
