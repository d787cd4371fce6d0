"""Records a training script in a forked process. A new one would spend most of its time importing transformers."""

import os
import runpy
import sys
import tempfile
from pathlib import Path

from minrl.extras.audit.recording import build_probe_recording, read_events
from minrl.extras.audit.running import write_probe_files
from tests.command import SERVER


def recorded(script, *arguments):
    with tempfile.TemporaryDirectory() as folder:
        write_probe_files(Path(folder))
        process = SERVER.Process(target=_run, args=(folder, str(script), arguments))
        process.start()
        process.join()
        assert process.exitcode == 0
        return build_probe_recording(read_events(Path(folder)))


def _run(folder, script, arguments):
    os.chdir(folder)
    sys.path.insert(0, folder)
    sys.argv = [script, *arguments]
    runpy.run_path(script, run_name="__main__")
