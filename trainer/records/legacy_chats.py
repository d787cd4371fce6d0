"""Finds the trials whose prompts earlier releases changed, by leaving out messages. These trials have new ids."""

from __future__ import annotations

from collections.abc import Mapping

from minrl.core.files import local_path
from minrl.trainer.config import TrialConfig
from minrl.trainer.custom_code.task_loading import load_task, module_of


def once_dropped(config: TrialConfig) -> bool:
    """Whether the trial's prompts have a system message or earlier turns that an earlier release left out.

    The task `math` left out those of its data files. Fine-tuning on an environment left out the system message, and
    used the chat template even for plain text.
    """
    params, tuned = config.task.params, config.model.sft.steps > 0
    match module_of(config.task.name):
        case "trainer.tasks.math":
            from minrl.trainer.data.files import has_chats  # here, because it brings pyarrow

            heldout = params.get("eval") or ()
            paths = [params.get("train"), *(heldout.values() if isinstance(heldout, Mapping) else heldout)]
            places = [local_path(path, "task.params") for path in paths if path and isinstance(path, str)]
            return any(has_chats(place.resolve()) for place in places if place.exists())
        case "trainer.tasks.environments.reasoning_gym":
            return tuned and (params.get("system") is not None or params.get("chat") is False)
        case "trainer.tasks.environments.verifiers_env":
            return tuned and any(len(each.messages) > 1 or not each.chat for each in load_task(config.task).train())
    return False
