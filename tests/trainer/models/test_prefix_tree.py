"""The prefix tree of sequences."""

from hypothesis import given
from hypothesis import strategies as st

from minrl.trainer.models.prefix_tree import build_prefix_tree

SEQUENCES = st.lists(st.lists(st.integers(0, 2), min_size=1, max_size=5).map(tuple), min_size=1, max_size=12)


def test_a_tree_by_hand():
    tree = build_prefix_tree([(7, 8, 9), (7, 8), (7, 5)])
    assert (tree.tokens.tolist(), tree.depths.tolist()) == ([7, 5, 8, 9], [0, 1, 1, 2])
    assert [path.tolist() for path in tree.paths] == [[0, 2, 3], [0, 2], [0, 1]]
    assert [path.tolist() for path in tree.leaves] == [[0, 1], [0, 2, 3]]


@given(SEQUENCES)
def test_there_is_one_node_for_each_different_beginning(sequences):
    tree = build_prefix_tree(sequences)
    named = {
        (each[: i + 1], node) for each, path in zip(sequences, tree.paths, strict=True) for i, node in enumerate(path)
    }
    assert len(named) == len({beginning for beginning, _ in named}) == len(tree.tokens)
    assert {node for _, node in named} == set(range(len(tree.tokens)))
    assert all((tree.tokens[node], tree.depths[node]) == (each[-1], len(each) - 1) for each, node in named)


@given(SEQUENCES)
def test_leaves_are_the_sequences_that_no_other_continues(sequences):
    tree = build_prefix_tree(sequences)
    continued = {each[:i] for each in sequences for i in range(len(each))}
    assert [tuple(tree.tokens[path]) for path in tree.leaves] == sorted(set(sequences) - continued)
