"""`benches/compare --volume`: one broker on a model of network block storage."""
