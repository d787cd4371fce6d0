"""What the main job does not need: importers, the gate, the audit, `explain`, tuning, rehearsals, sequential claims."""
