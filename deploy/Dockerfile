# The image of hanzo-stream: one static binary, the names of Kafka's tools as links to it, and a shell for runbooks and start scripts.
#   docker build -f deploy/Dockerfile -t hanzoai/stream:0.10.0 .
# With --build-context binary=DIR, it takes DIR/amd64/hanzo-stream or DIR/arm64/hanzo-stream instead of compiling.

FROM rust:1.100-bookworm AS build
ARG TARGETARCH
SHELL ["/bin/bash", "-o", "pipefail", "-c"]
WORKDIR /source
COPY . .
# Statically linked with glibc, the allocator and resolver that docs/benchmarks.md measures.
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
 && RUSTFLAGS='-C target-feature=+crt-static' cargo build --profile dist --locked --package stream-server --target "$target" \
 && install -D "target/$target/dist/hanzo-stream" "/binary/$TARGETARCH/hanzo-stream"

FROM scratch AS binary
COPY --from=build /binary/ /

FROM debian:bookworm-slim AS files
ARG TARGETARCH
# Debian keeps only the latest build of a package, so a pinned version would soon be missing.
# hadolint ignore=DL3008
RUN apt-get update && apt-get install --yes --no-install-recommends bash-static ca-certificates && rm -rf /var/lib/apt/lists
COPY deploy/image /source
COPY --from=binary /$TARGETARCH/hanzo-stream /source/
RUN /source/assemble /source/hanzo-stream /bin/bash-static /image

FROM busybox:1.37-glibc
COPY --from=files /image/ /
# The user of the Bitnami image, so that a volume of it can be read and written as it is.
USER 1001:0
WORKDIR /bitnami/kafka
# clients, clients over TLS, controllers, console with metrics and health, schema registry
EXPOSE 9092 9093 9094 8080 8081
STOPSIGNAL SIGTERM
# Selects the defaults of Kafka's container images: docs/containers.md.
ENV HANZO_STREAM_IMAGE=yes
ENTRYPOINT ["/usr/local/bin/hanzo-stream-entrypoint"]
CMD ["server"]
