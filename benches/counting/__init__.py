"""The parts of benches/instructions."""
