"""Runs a shell command, and owns all of its processes: none outlives it, or the process that started this one.

    python guard.py COMMAND [LOCK [TEMPORARY_FOLDER [TEMPORARY_FILE...]]]

Standard input controls it. A line sends SIGTERM to all processes, which may then take any time. If it closes after
that, they are killed at once. If it closes without a line, the parent is gone: they get SIGTERM and `ORPHAN_GRACE_S`.

A signal to the inner process counts like a line, because Slurm and systemd send theirs to all processes. The exit
code is then that of SIGTERM, also if the trainer has saved and ended with 0. If SIGTERM has reached all processes,
the guard sends no second one, which would interrupt the saving. The command ignores SIGUSR1, the warning of Slurm's
time limit, and gets SIGTERM instead.

The file LOCK is locked while any of these processes runs, so that the next attempt of a trial waits for this one.

The guard has two processes. Ray kills the children of its workers, and a user may kill either: the other then ends the
command. Both adopt orphans, so a process that leaves its session stays their descendant. Only the standard library is
imported, because each trial starts a guard.
"""

import ctypes
import fcntl
import os
import re
import select
import shutil
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

ORPHAN_GRACE_S = 30.0  # time to write a checkpoint if the parent is gone
LEFTOVER_GRACE_S = 5.0  # time for processes that are left when the command has ended
POLL_S = 0.05
WITNESS_WAIT_S = 0.25
_SET_CHILD_SUBREAPER = 36
_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2)
# These end when their input does. Without them, a trainer would die of a broken pipe while it saves its checkpoint.
_PIPE_FILTERS = {"tee", "cat", "ts", "grep", "sed", "awk", "mawk", "gawk", "tr", "cut"}
_MAPPING = re.compile(r"""(?<!\$)\{["']?[\w.]+["']?:[^\s{}]*,""")  # such as {a:1,b:2}


def build_shell_argv(command: str) -> list[str]:
    """The arguments of a shell in which a failure anywhere fails the command.

    It is bash if there is one, because dash has no `source`, and often no pipefail. A command with a mapping keeps
    its braces if /bin/sh would keep them: bash would split it into several arguments.
    """
    bash = shutil.which("bash")
    if bash is None:
        return ["/bin/sh", "-ec", f"if (set -o pipefail) 2> /dev/null; then set -o pipefail; fi; {command}"]
    braces = ["+B"] if _MAPPING.search(command) and Path("/bin/sh").resolve().name != "bash" else []
    return [bash, *braces, "-e", "-o", "pipefail", "-c", command]


def main(command: str, lock: str | None = None, temporary: str | None = None, *temporary_files: str) -> int:
    for stop_signal in _STOP_SIGNALS:  # they are for minrl, which passes them on through standard input
        signal.signal(stop_signal, signal.SIG_IGN)
    if lock is not None and not _acquire_lock(lock):
        return 128 + signal.SIGTERM
    _adopt_orphans()
    witness = _start_witness()
    if inner_pid := os.fork():
        code = _to_shell_exit_code(os.waitpid(inner_pid, 0)[1])
    else:
        os.setsid()
        _adopt_orphans()
        code = _supervise_command(command, witness)
    _kill_descendants()
    if temporary is not None:
        shutil.rmtree(temporary, ignore_errors=True)
    for file in temporary_files:
        Path(file).unlink(missing_ok=True)
    return code


def _acquire_lock(file: str) -> bool:
    """Waits for the lock, which stays until both processes of the guard have ended. False after a request to stop."""
    descriptor = os.open(file, os.O_CREAT | os.O_WRONLY, 0o666)
    while True:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            if select.select([0], [], [], POLL_S)[0]:
                return False
            continue
        except OSError:  # the file system has no locks
            pass
        return True


def _adopt_orphans() -> None:
    ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def _start_witness() -> int | None:
    """Starts an idle process, which shows whether SIGTERM has gone to all processes. It ends with the guard.

    Returns a pipe that becomes readable when it has ended, or None if there is no `cat`.
    """
    its_input, _kept_open = os.pipe()
    pipe, its_output = os.pipe()
    actions = [(os.POSIX_SPAWN_DUP2, its_input, 0), (os.POSIX_SPAWN_DUP2, its_output, 1)]
    try:
        os.posix_spawnp("cat", ["cat"], os.environ, file_actions=actions, setsigmask=(), setsigdef=[signal.SIGTERM])
    except OSError:
        return None
    finally:
        os.close(its_input)
        os.close(its_output)
    return pipe


def _has_sigterm_reached_all(signals: list[int], witness: int | None) -> bool:
    """Waits a moment for the witness, because a scheduler signals one process after another."""
    if witness is None or signal.SIGTERM not in signals:
        return False
    return bool(select.select([witness], [], [], WITNESS_WAIT_S)[0])


def _start_shell(command: str) -> int:
    """Starts it in a new session, and returns its process id. In conda's Python, `posix_spawn` cannot do that."""
    arguments = build_shell_argv(command)
    if shell_pid := os.fork():
        return shell_pid
    try:
        os.setsid()
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        # Blocked and ignored signals are inherited, and Ray's workers have both.
        for number in (*_STOP_SIGNALS, signal.SIGQUIT, signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(number, signal.SIG_DFL)
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)  # not blocked, because dash unblocks all signals
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        os.execv(arguments[0], arguments)
    except OSError as error:
        os.write(2, os.fsencode(f"cannot start {arguments[0]}: {error.strerror}\n"))
    finally:
        os._exit(127)


def _supervise_command(command: str, witness: int | None) -> int:
    """Runs the command until all of its processes have ended, or their time is over. Returns the shell's exit code."""
    signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS)  # otherwise the shell would ignore one that comes early
    shell_pid = _start_shell(command)
    signals: list[int] = []
    for stop_signal in _STOP_SIGNALS:
        signal.signal(stop_signal, lambda number, _: signals.append(number))
    signal.pthread_sigmask(signal.SIG_SETMASK, ())
    code = None
    inputs = [0]
    has_line = False
    is_signalled = False
    leftover_deadline = orphan_deadline = float("inf")  # when the processes are killed
    while time.monotonic() < min(orphan_deadline, float("inf") if signals or has_line else leftover_deadline):
        try:
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                if ended[0] == shell_pid:
                    code = _to_shell_exit_code(ended[1])
                    leftover_deadline = time.monotonic() + LEFTOVER_GRACE_S
        except ChildProcessError:  # no process is left
            break
        if select.select(inputs, [], [], POLL_S)[0]:
            if os.read(0, 16):
                has_line = True
            else:
                inputs = []
                orphan_deadline = time.monotonic() + (0 if has_line else ORPHAN_GRACE_S)
        if not is_signalled and (signals or has_line or not inputs or code is not None):
            is_signalled = True
            if not _has_sigterm_reached_all(signals, witness):
                _terminate_descendants()
    if signals:
        return 128 + signal.SIGTERM
    if code is None:
        return 128 + signal.SIGKILL
    return code


def _terminate_descendants() -> None:
    """Sends SIGTERM once to each process. They are paused meanwhile, so that none starts another that is missed."""
    paused: set[int] = set()
    while new := _list_descendant_pids() - paused:
        _send_signal(new, signal.SIGSTOP)
        paused |= new
    _send_signal({pid for pid in paused if not _is_pipe_filter(pid)}, signal.SIGTERM)
    _send_signal(paused, signal.SIGCONT)


def _is_pipe_filter(pid: int) -> bool:
    with suppress(OSError):
        is_piped = os.readlink(f"/proc/{pid}/fd/0").startswith("pipe:")
        return is_piped and Path(f"/proc/{pid}/comm").read_text(errors="replace").strip() in _PIPE_FILTERS
    return False


def _kill_descendants() -> None:
    """Returns when no process is left, or after `ORPHAN_GRACE_S`: one may be stuck in a driver, or have another
    user.
    """
    deadline = time.monotonic() + ORPHAN_GRACE_S
    while time.monotonic() < deadline:
        try:
            while os.waitpid(-1, os.WNOHANG)[0]:
                pass
        except ChildProcessError:
            return
        _send_signal(_list_descendant_pids(), signal.SIGKILL)
        time.sleep(POLL_S / 5)


def _list_descendant_pids() -> set[int]:
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError, IndexError):  # it has ended meanwhile
            parent = Path(f"/proc/{name}/stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(int(name))
    pids = children.pop(os.getpid(), [])
    for pid in pids:
        pids += children.pop(pid, [])
    return set(pids)


def _send_signal(pids: set[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


def _to_shell_exit_code(status: int) -> int:
    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
