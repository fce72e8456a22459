# The image of hanzo-stream: one static binary, the names of Kafka's tools as links to it, and a shell for runbooks that pipe.
#   docker build -f deploy/Dockerfile -t hanzoai/stream:0.6.0 .

FROM rust:1.95-bookworm AS build
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
WORKDIR /source
COPY . .
# Statically linked with glibc, the allocator and resolver that docs/benchmarks.md measures.
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
 && RUSTFLAGS='-C target-feature=+crt-static' cargo build --profile dist --locked --package stream-server --target "$target" \
 && install -D "target/$target/dist/hanzo-stream" /image/usr/local/bin/hanzo-stream
# Runbooks run these inside of the container, some of them by the paths of the images that this one replaces.
RUN for tool in kafka-topics kafka-consumer-groups kafka-share-groups kafka-configs kafka-acls kafka-log-dirs kafka-get-offsets \
      kafka-reassign-partitions kafka-console-producer kafka-console-consumer kafka-delete-records kafka-leader-election \
      kafka-metadata-quorum kafka-features kafka-transactions kafka-cluster kafka-broker-api-versions kafka-run-class; do \
      ln -s hanzo-stream "/image/usr/local/bin/$tool" && ln -s hanzo-stream "/image/usr/local/bin/$tool.sh"; \
    done \
 && mkdir -p /image/opt/bitnami/kafka /image/opt/kafka /image/etc/ssl/certs /image/bitnami/kafka /image/var/lib/kafka/data \
 && ln -s /usr/local/bin /image/opt/bitnami/kafka/bin \
 && ln -s /usr/local/bin /image/opt/kafka/bin \
 && cp /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ \
 && chown -R 1001:0 /image/bitnami /image/var/lib/kafka && chmod -R g=u /image/bitnami /image/var/lib/kafka

FROM busybox:1.37-glibc
COPY --from=build /image/ /
# The user of the Bitnami image, so that a volume of it can be read and written as it is.
USER 1001:0
WORKDIR /bitnami/kafka
# clients, clients over TLS, controllers, console with metrics and health, schema registry
EXPOSE 9092 9093 9094 8080 8081
STOPSIGNAL SIGTERM
# Selects the defaults of Kafka's container images: docs/moving-from-kafka.md.
ENV HANZO_STREAM_IMAGE=yes
# By this path, so that probes with `pgrep -f kafka` find it.
ENTRYPOINT ["/opt/kafka/bin/hanzo-stream"]
CMD ["server"]
