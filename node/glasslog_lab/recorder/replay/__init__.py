"""The examiner's side of a replay: plan it, run it in a sandbox, and compare its results with the journal."""
