apiVersion: v2
name: hanzo-stream
description: A Kafka-compatible event streaming broker with a schema registry
type: application
version: 0.10.0
appVersion: 0.10.0
