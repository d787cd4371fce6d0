"""The process group of a trial's ranks."""

from pathlib import Path

from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup
from minrl.trainer.sampling.vllm_isolation import VllmIsolation


def test_a_checkpoint_thread_can_send_messages_while_vllm_runs(tiny_config, tmp_path):
    with TrialProcessGroup(RankConfig(tiny_config(), tmp_path, 0, 1, 8)) as world, VllmIsolation()():
        assert world.broadcast_in_background(Path("step_3"), source=0) == Path("step_3")
