"""What all packages share: errors, files, names of metrics, and safe text."""

import sys

if sys.version_info >= (3, 11):  # noqa: UP036  # the check before an installation also runs on older versions
    from minrl.core.moved import keep_former_names

    keep_former_names(__name__)
