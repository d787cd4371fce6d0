"""The last import of the fork server. Otherwise the first garbage collection of each fork copies all of its memory."""

import gc

gc.freeze()
