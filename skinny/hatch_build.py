"""Gives minrl-skinny the version, requirements and files of minrl, so that the two cannot differ."""

from __future__ import annotations

import runpy
import tomllib
from pathlib import Path
from typing import Any

from hatchling.builders.wheel import WheelBuilder
from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.requirements import Requirement

ROOT = Path(__file__).resolve().parents[1]
MAIN_HOOKS = runpy.run_path(str(ROOT / "tools" / "hatch_build.py"))


class Metadata(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
        metadata.update({field: project[field] for field in metadata["dynamic"]})
        metadata["classifiers"].append("Programming Language :: Python :: 3.15")
        others = {Requirement(each).name: each for each in project["dependencies"]}
        metadata["dependencies"] = [others.pop(name) for name in self.config["keep"]]
        metadata["optional-dependencies"]["full"] = list(others.values())


class Files(MAIN_HOOKS["StarterFiles"]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        super().initialize(version, build_data)
        build_data["extra_metadata"][str(ROOT / "LICENSE")] = "LICENSE"
        if version != "editable":
            files = WheelBuilder(str(ROOT)).recurse_included_files()
            build_data["force_include"].update({file.path: file.distribution_path for file in files})
