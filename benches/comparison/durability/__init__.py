"""`benches/compare --durability`: what each flush policy costs three brokers."""
