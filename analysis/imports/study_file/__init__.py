"""The one reader of other tools' files. It reads a user's study file or that of `detection`, which it must not import.

1. `description` parses and checks the file, and `templates` its placeholders and formulas.
2. `rows` opens the files that it names, and `table` joins their rows. `reader` gives each row its run and step.
3. `stated_values` reads the metrics that the file states. `auto_values` and `sheet_values` read ``metrics: auto``.
4. `joining` joins the pieces of each run. `stated_names` or `auto_names` names the metrics. `study` calls all of these.
"""
