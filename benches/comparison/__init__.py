"""The default table of benches/compare: real clients against hanzo-stream, an earlier build and Apache Kafka."""
