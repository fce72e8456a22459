"""The harness of benches/compare: loads against hanzo-stream, an earlier build and Apache Kafka."""
