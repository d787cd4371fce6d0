"""The process group of a trial's ranks."""

from pathlib import Path

from minrl.trainer.engines.distributed.launch import Seat
from minrl.trainer.engines.distributed.process_group import World
from minrl.trainer.sampling.vllm_isolation import OwnProcess


def test_a_checkpoint_thread_can_send_messages_while_vllm_runs(tiny_config, tmp_path):
    with World(Seat(tiny_config(), tmp_path, 0, 1, 8)) as world, OwnProcess(on_cpu=True)():
        assert world.broadcast_in_background(Path("step_3"), source=0) == Path("step_3")
