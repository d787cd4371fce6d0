"""Notifies users about a sweep, through a webhook or a custom command."""

import json
import logging
import os
import signal
import subprocess
import urllib.request
from collections.abc import Sequence
from contextlib import suppress
from http.client import HTTPException

from minrl.config import TrialConfig
from minrl.config.compose import config_to_dict
from minrl.core.addresses import redact_credentials
from minrl.core.escapes import escape_chat_message
from minrl.core.masking import find_secrets, mask_secrets
from minrl.core.nonfatal import warn_on_error
from minrl.records.directory import TrialIdentity
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress.table import format_state_counts

NOTIFY_TIMEOUT_S = 10.0  # the sweep waits for this time at most
MAX_LISTED_FAILURES = 3  # failures that are named
WEBHOOK_SCHEMES = ("https://", "http://")

log = logging.getLogger(__name__)


def format_notification(sweep: str, rows: Sequence[TrialRow]) -> str:
    """Sums up a sweep, as in ``my_ablation: 9 done, 1 failed. grpo, seed 1: out of memory``."""
    failed = [f"{row.name}: {row.reason}" for row in rows if row.state is TrialState.failed]
    more = [f"and {len(failed) - MAX_LISTED_FAILURES} more"] if len(failed) > MAX_LISTED_FAILURES else []
    return ". ".join([f"{sweep}: {format_state_counts(rows)}", *failed[:MAX_LISTED_FAILURES], *more])


def notify_of_failure(target: str | None, identity: TrialIdentity, config: TrialConfig, error: str) -> None:
    """`send_notification` for a trial's error."""
    with warn_on_error("--notify"):
        send_notification(target, identity.sweep, format_failure(identity, config, error))


def format_failure(identity: TrialIdentity, config: TrialConfig, error: str) -> str:
    """Reports a trial's error, without the secrets of its settings."""
    masked = mask_secrets(error, known=find_secrets(config_to_dict(config)))
    return f"{identity.sweep}: {identity.run_name} has failed: {masked}"


def send_notification(target: str | None, sweep: str, text: str) -> None:
    """Posts ``{"text": text}`` to a web address, the format of chat services, or runs a command.

    The command gets the text as input and in MINRL_TEXT, and the sweep's name in MINRL_SWEEP. Errors only cause a
    warning, so that the sweep continues.
    """
    if target is None:
        return
    with warn_on_error("--notify"):
        text = mask_secrets(text)
        problem = (
            _post_to_webhook(target, text)
            if target.startswith(WEBHOOK_SCHEMES)
            else _run_notify_command(target, sweep, text)
        )
        if problem is not None:
            log.warning("--notify could not report %s: %s", sweep, problem)


def _post_to_webhook(address: str, text: str) -> str | None:
    """Returns an error message, or None."""
    content = json.dumps({"text": escape_chat_message(text)}).encode()
    request = urllib.request.Request(address, content, {"Content-Type": "application/json"})
    try:
        with urllib.request.urlopen(request, timeout=NOTIFY_TIMEOUT_S):
            return None
    except (OSError, ValueError, HTTPException) as error:  # includes the errors of urllib
        return f"{redact_credentials(address)} does not take it ({error})"


def _run_notify_command(command: str, sweep: str, text: str) -> str | None:
    """Returns an error message, or None. After a timeout, all processes of the command are killed."""
    with subprocess.Popen(
        command,
        shell=True,
        text=True,
        env={**os.environ, "MINRL_TEXT": text.replace("\0", ""), "MINRL_SWEEP": sweep},
        start_new_session=True,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as process:
        try:
            output, _ = process.communicate(text, NOTIFY_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            return f"the command did not end within {NOTIFY_TIMEOUT_S:g} s"
    if not process.returncode:
        return None
    lines = output.strip().splitlines()
    last_output = f": {lines[-1]}" if lines else ""
    return f"the command ended with exit code {process.returncode}{last_output}"
