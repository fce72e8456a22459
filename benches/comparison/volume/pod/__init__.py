"""`benches/compare --volume --pod`: one broker with one CPU on the model volume, as the standard deploys it."""
