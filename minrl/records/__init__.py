"""What minrl stores: a sweep's plan, a trial's folder, and their copy in MLflow. Nothing here trains.

Each JSON record has a type, which lists its fields and says what an absent one means:

    <sweep>/plan.json             plan.Plan
    <sweep>/submissions/*.json    submissions.SubmissionRecord
    <sweep>/search.json           search.SearchRecord
    the runners' hidden files     runners
    <trial>/trial.json            directory.TrialIdentity
    <trial>/status.json           directory.TrialStatus
    <trial>/environment.json      environment.TrialEnvironment
    <trial>/origin.json           origin.Origin
    <trial>/source.json           source.TrialSource
    <trial>/place.json            place.TrialPlace
    <trial>/mlflow.json           tracking.contents.MirrorLink
    <trial>/evaluation.json       see `reevaluation`
    an archive's manifest.json    archive.ArchiveManifest, with imported.ImportMetadata

A new field is optional, because earlier releases have not written it. mypy checks its writer and its readers, and
tests/records/test_types.py compares the types with stored files.
"""
