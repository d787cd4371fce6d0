"""The private names and the faults of PyTorch that minrl depends on."""

import pytest

pytestmark = pytest.mark.upstream


def test_a_group_is_only_in_the_tables_that_minrl_swaps() -> None:
    """A new table would mix the groups of two worlds. Users: trainer/engines/distributed/process_group.py and
    trainer/sampling/vllm_isolation.py.
    """
    import torch.distributed as dist
    from torch.distributed import distributed_c10d as c10d

    from minrl.trainer.engines.distributed.process_group import _TABLES
    from minrl.trainer.sampling.vllm_isolation import GROUP_TABLES

    def sizes() -> dict[str, int]:
        return {name: len(table) for name, table in vars(c10d).items() if isinstance(table, dict)}

    before = sizes()
    dist.init_process_group("gloo", store=dist.HashStore(), rank=0, world_size=1)
    try:
        assert {name for name, size in sizes().items() if size != before.get(name)} == set(GROUP_TABLES)
        assert {id(getattr(c10d._world, name)) for name in _TABLES} == {
            id(getattr(c10d, name)) for name in GROUP_TABLES
        }
        assert c10d._world.group_count == c10d._group_count > 0
        for name in (
            "_update_default_pg",
            "_register_process_group",
            "_unregister_process_group",
            "_abort_process_group",
        ):
            assert callable(getattr(c10d, name))
    finally:
        dist.destroy_process_group()


def test_the_linker_gets_the_library_path_without_quotes(monkeypatch) -> None:
    """Workaround: trainer/models/linker_path.py."""
    from torch.utils import cpp_extension

    monkeypatch.setattr(cpp_extension, "TORCH_LIB_PATH", "/My Projects")
    assert "-L/My Projects" in cpp_extension._prepare_ldflags([], False, False, False, False)
