"""Changes one operator, constant, argument or statement of the core's code at a time: do its tests fail?

    python -m tools.mutation [--sample 400] [--seed 0] [MODULE[:LINE] ...]

Prints each change that no test notices, and a table by module. The sample is the same for a seed while the sources stay
as they are; without MODULE it is drawn from all of `TESTS`. Some changes cannot be noticed: `EQUIVALENT` gives the
reason for each, and they count neither as killed nor as survived.

Left out: annotations, decorators, texts, assertions and `strict=` of zip, which no run of correct code shows.

Each change is tried in a fork of a process that has torch and all other libraries loaded, and in the imported module
alone: no file changes. mutmut 3 leaves out properties and code outside functions, and its forks load torch again.
"""

from __future__ import annotations

import argparse
import ast
import copy
import gc
import os
import random
import resource
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.machinery import SourceFileLoader
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import Phase, settings

os.environ["OMP_NUM_THREADS"] = "1"  # before torch is imported: a fork has none of the threads that it would start
settings.register_profile("mutation", derandomize=True, database=None, phases=(Phase.explicit, Phase.generate))
settings.load_profile("mutation")

ROOT = Path(__file__).parent.parent
EQUIVALENT = ROOT / "tools/mutation_equivalent.yaml"
PROJECT_PACKAGES = {"conftest", "minrl", "tests"}
NEVER_RELOADED = (
    "minrl.config",
    "minrl.core.errors",
    "minrl.core.files",
    "minrl.core.keys",
    "minrl.core.seeds",
    "minrl.core.values",
)
MARKS = "not (long or vllm or deepspeed or postgres or chaos or gpu or fetch or machines or upstream or release)"
ALGORITHM, ENGINES = "tests/trainer/algorithm/test_", "tests/trainer/engines/test_"
MEASURES, STATISTICS, CLAIMS = (f"tests/analysis/{name}/test_" for name in ("measures", "statistics", "claims"))
RAY_TUNE, CHANGING = (f"tests/sweeps/{name}/test_" for name in ("ray_tune", "changing"))
RECORDS = "tests/records/test_"
TESTS = {  # module: files of its tests, the nearest first
    "trainer/loop.py": ["tests/trainer/test_loop.py"],
    "trainer/step/rollout_metrics.py": ["tests/trainer/step/test_rollout_metrics.py"],
    "trainer/step/collect.py": ["tests/trainer/test_loop.py"],
    "trainer/algorithm/advantage.py": [
        f"{ALGORITHM}{name}.py" for name in ("advantage", "preference_pairs", "custom_functions", "kl_reward")
    ],
    "trainer/algorithm/mini_batches.py": [f"{ALGORITHM}mini_batches.py"],
    "trainer/algorithm/gae.py": [f"{ALGORITHM}gae.py"],
    "trainer/algorithm/loss.py": [
        f"{ALGORITHM}loss.py",
        f"{ALGORITHM}preference_pairs.py",
        f"{ENGINES}tis.py",
        f"{ENGINES}custom_loss.py",
    ],
    "trainer/algorithm/preference_pairs.py": [f"{ALGORITHM}preference_pairs.py"],
    "trainer/algorithm/zero_variance.py": [f"{ALGORITHM}zero_variance.py"],
    **{
        f"trainer/engines/{module}.py": [
            *(f"{ENGINES}{name}.py" for name in ("forward_backward", "tis", "custom_loss", "lora", "torch_engine")),
            f"{ALGORITHM}preference_pairs.py",
        ]
        for module in ("forward_backward", "passes", "policy_loss", "update")
    },
    "sweeps/ray_tune/scheduling.py": [f"{RAY_TUNE}scheduling.py"],
    "sweeps/ray_tune/tuner.py": [f"{RAY_TUNE}tune_requests.py"],
    "sweeps/planning/ledger.py": ["tests/sweeps/planning/test_ledger.py"],
    "sweeps/planning/sameness.py": [
        f"{CHANGING}{name}.py" for name in ("submissions", "settings_in_effect", "final_settings", "retraining")
    ],
    "minrl/records/checksums.py": [f"{RECORDS}checksums.py"],
    "minrl/records/earlier_ends.py": [f"{RECORDS}earlier_ends.py"],
    "minrl/records/reevaluation.py": [f"{RECORDS}reevaluation.py", "tests/trainer/evaluation/test_final.py"],
    "minrl/records/repair.py": [f"{RECORDS}lost_status.py"],
    "trainer/trial/gpus.py": ["tests/trainer/trial/test_gpus.py"],
    "analysis/figures/paper_figures.py": ["tests/analysis/figures/test_paper_figures.py"],
    "analysis/measures/endpoints.py": [f"{MEASURES}endpoints.py", f"{MEASURES}saturation.py"],
    "analysis/measures/histories.py": [f"{MEASURES}endpoints.py"],
    "analysis/statistics/descriptive.py": [f"{STATISTICS}descriptive.py"],
    "analysis/statistics/holm.py": [f"{STATISTICS}holm.py"],
    "analysis/statistics/looks.py": [f"{STATISTICS}looks.py"],
    "analysis/statistics/means.py": [f"{STATISTICS}means.py", f"{CLAIMS}decision.py", f"{CLAIMS}evaluate.py"],
    "analysis/statistics/power.py": [f"{STATISTICS}power.py"],
    "analysis/claims/decision.py": [f"{CLAIMS}decision.py", f"{CLAIMS}evaluate.py"],
    "analysis/compare/comparing.py": [f"{CLAIMS}evaluate.py", "tests/analysis/compare/test_one_path.py"],
    "analysis/claims/findings.py": [
        f"{CLAIMS}evaluate.py",
        f"{CLAIMS}gain.py",
        f"{CLAIMS}movement.py",
        "tests/analysis/compare/test_best_values.py",
    ],
    "analysis/claims/evaluate.py": [
        f"{CLAIMS}evaluate.py",
        f"{CLAIMS}sensitivity.py",
        f"{CLAIMS}budgets.py",
        "tests/analysis/claims/test_advice.py",
    ],
}
OPERATOR_SWAPS = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
    ast.And: ast.Or,
    ast.Or: ast.And,
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
    ast.Mult: ast.Div,
    ast.Div: ast.Mult,
    ast.FloorDiv: ast.Div,
    ast.Mod: ast.Mult,
    ast.Pow: ast.Mult,
    ast.BitAnd: ast.BitOr,
    ast.BitOr: ast.BitAnd,
}
NAME_SWAPS = {"min": "max", "max": "min", "minimum": "maximum", "maximum": "minimum", "any": "all", "all": "any"}
SMALL_NODE_TYPES = (ast.Constant, ast.Name, ast.Attribute, ast.UnaryOp)  # shown with what they stand in


@dataclass(frozen=True)
class Mutant:
    """The `number`-th change of a module; `text` is ``function: before -> after``."""

    module: str
    number: int
    line: int
    text: str


def iter_node_mutations(node: Any) -> Iterator[ast.AST]:
    """Yields the mutated nodes that can replace `node`."""
    match node:
        case ast.Compare():
            for i, op in enumerate(node.ops):
                yield _copy_node_with(node, ops=[*node.ops[:i], OPERATOR_SWAPS[type(op)](), *node.ops[i + 1 :]])
        case ast.BinOp() | ast.BoolOp() | ast.AugAssign() if type(node.op) in OPERATOR_SWAPS:
            yield _copy_node_with(node, op=OPERATOR_SWAPS[type(node.op)]())
        case ast.UnaryOp(op=ast.Not() | ast.USub()):
            yield node.operand
        case ast.Constant(value=bool()):
            yield ast.Constant(not node.value)
        case ast.Constant(value=int() | float()):
            yield ast.Constant(node.value + 1)
        case ast.Name() if node.id in NAME_SWAPS:
            yield _copy_node_with(node, id=NAME_SWAPS[node.id])
        case ast.Attribute() if node.attr in NAME_SWAPS:
            yield _copy_node_with(node, attr=NAME_SWAPS[node.attr])
        case ast.Call():
            for keyword in node.keywords:
                if keyword.arg != "strict":
                    yield _copy_node_with(node, keywords=[other for other in node.keywords if other is not keyword])
        case ast.Return(value=ast.expr() as value) if ast.unparse(value) != "None":
            yield ast.Return(ast.Constant(None))
        case ast.If(test=ast.Name("TYPE_CHECKING")):
            return
        case ast.If() | ast.IfExp() if not isinstance(node.test, ast.Compare | ast.UnaryOp):
            yield _copy_node_with(node, test=ast.UnaryOp(ast.Not(), node.test))
    if isinstance(node, ast.AugAssign | ast.Raise | ast.Continue | ast.Break) or _is_side_effect_statement(node):
        yield ast.Pass()


def _is_side_effect_statement(node: Any) -> bool:
    """Whether it is a statement that is there for its effect: a call, or an assignment into something."""
    if isinstance(node, ast.Assign):
        return all(isinstance(target, ast.Attribute | ast.Subscript) for target in node.targets)
    return isinstance(node, ast.Expr) and not isinstance(node.value, ast.Constant)


def _copy_node_with(node: ast.AST, **fields: Any) -> ast.AST:
    changed = copy.copy(node)
    vars(changed).update(fields)
    return changed


def iter_mutants(tree: ast.Module, module: str) -> Iterator[Mutant]:
    """Yields every mutant. It mutates `tree` in place, and undoes each change before the next one."""
    number = 0

    def visit(node: ast.AST, function: str, enclosing: ast.AST | None) -> Iterator[Mutant]:
        nonlocal number
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            function = f"{function}.{node.name}".removeprefix(".")
        for name, value in ast.iter_fields(node):
            if name in ("annotation", "returns", "decorator_list"):
                continue
            holder, keys = (value, range(len(value))) if isinstance(value, list) else (vars(node), [name])
            for key in keys:
                child = holder[key]
                if not isinstance(child, ast.AST) or isinstance(child, ast.Assert | ast.JoinedStr):
                    continue
                if isinstance(child, ast.keyword) and child.arg == "strict":
                    continue
                context = enclosing if isinstance(child, SMALL_NODE_TYPES) and enclosing is not None else None
                for changed in iter_node_mutations(child):
                    before = ast.unparse(context or child)
                    holder[key] = ast.fix_missing_locations(ast.copy_location(changed, child))
                    after = ast.unparse(context or changed)
                    line = getattr(child, "lineno", 0)
                    yield Mutant(module, number, line, f"{function or 'module'}: {_format_change(before, after)}")
                    holder[key] = child
                    number += 1
                is_context = isinstance(child, ast.expr | ast.Assign | ast.Return) and not isinstance(
                    child, ast.UnaryOp
                )
                yield from visit(child, function, child if is_context else enclosing)

    yield from visit(tree, "", None)


def _format_change(before: str, after: str, around: int = 30) -> str:
    """Formats ``before -> after`` on one line, with about `around` characters of context."""
    min_length = min(len(before), len(after))
    start = next((i for i in range(min_length) if before[i] != after[i]), min_length)
    end = next((i for i in range(min_length - start) if before[-1 - i] != after[-1 - i]), min_length - start)
    first, last = before.rfind(" ", 0, max(0, start - around)) + 1, max(0, end - around)
    return " -> ".join(" ".join(text[first : len(text) - last].split()) for text in (before, after))


def run_module_tests(module: str, folder: Path) -> int:
    """Returns pytest's exit code for a module's tests: 0 if all pass, 1 if one fails, 2 if an import fails."""
    options = ["-xq", "--tb=no", "--assert=plain", "-m", MARKS, "-p", "no:cacheprovider"]
    for file in TESTS[module]:
        with tempfile.TemporaryDirectory(dir=folder) as temporary:  # a new path, because MLflow caches stores by it
            if code := pytest.main([*options, "--basetemp", temporary, file]):
                return int(code)
    return 0


def unload_project_modules() -> None:
    """Removes the project's modules from `sys.modules`, except those that import none of `TESTS`."""
    for name in list(sys.modules):
        if name.partition(".")[0] in PROJECT_PACKAGES and not name.startswith(NEVER_RELOADED):
            del sys.modules[name]


def run_tests_in_fork(module: str, mutant: Mutant | None, seconds: float, folder: Path) -> str:
    """Runs a module's tests, with the mutant if given. Returns "survived", "killed", "import" or "time"."""
    if not (child := os.fork()):
        try:
            resource.setrlimit(resource.RLIMIT_CPU, (int(seconds), int(seconds)))
            tree = ast.parse(Path(module).read_text())
            if mutant is not None:
                next(candidate for candidate in iter_mutants(tree, module) if candidate.number == mutant.number)
            name = "minrl." + module.removeprefix("minrl/").removesuffix(".py").replace("/", ".")
            code = compile(tree, module, "exec")
            get_code = SourceFileLoader.get_code
            SourceFileLoader.get_code = lambda self, fullname: code if fullname == name else get_code(self, fullname)  # type: ignore
            unload_project_modules()
            os._exit(run_module_tests(module, folder))
        finally:
            os._exit(70)
    _, status = os.waitpid(child, 0)
    if os.WIFSIGNALED(status):
        return "time"
    return {0: "survived", 1: "killed"}.get(os.WEXITSTATUS(status), "import")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--sample", type=int, default=400)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("modules", nargs="*", metavar="MODULE[:LINE]")
    args = parser.parse_args()
    began_at = time.monotonic()
    all_mutants = [mutant for module in TESTS for mutant in iter_mutants(ast.parse(Path(module).read_text()), module)]
    wanted = [m for m in all_mutants if not args.modules or {m.module, f"{m.module}:{m.line}"} & set(args.modules)]
    sample = sorted(random.Random(args.seed).sample(wanted, min(args.sample, len(wanted))), key=all_mutants.index)
    reasons = yaml.safe_load(EQUIVALENT.read_text())  # module: reason: changes
    equivalent = {
        (module, text) for module, by_reason in reasons.items() for texts in by_reason.values() for text in texts
    }

    out = os.fdopen(os.dup(1), "w", buffering=1)  # pytest's own output goes nowhere
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    with tempfile.TemporaryDirectory() as name:
        for module, mutants in groupby(sample, lambda mutant: mutant.module):
            start = time.process_time()
            # The tests run in this process first, so that forks find torch, other libraries and presets loaded.
            if run_module_tests(module, Path(name)):
                sys.exit(f"without any change a test of {module} fails: python -m pytest {' '.join(TESTS[module])}")
            limit = 5 + 2 * (time.process_time() - start)
            unload_project_modules()
            gc.freeze()
            if run_tests_in_fork(module, None, limit, Path(name)) != "survived":
                sys.exit(
                    f"the tests of {module} fail in a fork without any change, so all mutants would count as killed"
                )
            for mutant in mutants:
                result = run_tests_in_fork(module, mutant, limit, Path(name))
                if result == "survived" and (module, mutant.text) in equivalent:
                    result = "equivalent"
                counts[module][result] += 1
                if result in ("survived", "time"):
                    print(f"{result}: {module}:{mutant.line}: {mutant.text}", file=out)

    counts["all"] = sum(counts.values(), Counter())
    columns = ("killed", "import", "time", "equivalent", "survived")
    print(
        f"\n{'module':36}{'mutants':>9}" + "".join(f"{name:>12}" for name in columns) + f"{'killed, %':>11}", file=out
    )
    for module, outcomes in counts.items():
        share = 1 - outcomes["survived"] / max(1, outcomes.total() - outcomes["equivalent"])
        row = "".join(f"{outcomes[name]:12}" for name in columns)
        print(f"{module:36}{outcomes.total():9}{row}{100 * share:11.1f}", file=out)
    print(f"{len(sample)} of {len(wanted)} changes, seed {args.seed}, {time.monotonic() - began_at:.0f} s", file=out)


if __name__ == "__main__":
    main()
