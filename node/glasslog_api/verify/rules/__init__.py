"""Step 3 of a verdict: apply the caller's requirements, and the objections that the log has."""
