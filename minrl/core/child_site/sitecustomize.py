"""Python imports this file at its start, because a trial puts this folder first on PYTHONPATH.

Any Python may run it, also one without minrl. It leaves no trace on the path, and then imports the file of this name
that Python would have imported.
"""

import os
import sys

if __name__ == "sitecustomize":  # and not as a module of minrl
    _folder = os.path.dirname(__file__)
    sys.path[:] = [entry for entry in sys.path if entry != _folder]

    if hasattr(sys, "addaudithook"):  # since Python 3.8
        from importlib.machinery import SourceFileLoader

        _loader = SourceFileLoader("_minrl_copy_importer", os.path.join(os.path.dirname(_folder), "copy_importer.py"))
        _module = sys.modules[_loader.name] = type(sys)(_loader.name)
        _module.__file__ = _loader.path
        _loader.exec_module(_module)
        _module.start_in_child()

    _this_module = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if getattr(error, "name", __name__) != __name__:  # the other file has failed
            raise
        sys.modules[__name__] = _this_module
