# The container image for a node. Build it from the repository root and start a single node:
#
#     docker build -f deploy/Dockerfile -t kvnode .
#     docker run -e KVNODE_PASSWORD=secret -p 6379:6379 -v kvnode:/data kvnode
#
# Every setting in deploy/node.toml has a corresponding environment variable. For example, KVNODE_LIMITS_VALUE_MAX sets
# limits.value_max. The image's defaults are in deploy/image.toml.

FROM rust:1.100-slim-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --profile dist --no-default-features --features real --bin kvnode

FROM debian:bookworm-slim
RUN useradd --system --uid 10001 kvnode && install -d -o kvnode /data
COPY --from=build /src/target/dist/kvnode /usr/local/bin/kvnode
COPY deploy/image.toml /etc/kvnode/node.toml
USER 10001
VOLUME /data
EXPOSE 6379 7379 9379
# The defaults are in a file, because environment variables would override a configuration file that the user mounts.
ENV KVNODE_CONFIG=/etc/kvnode/node.toml
ENTRYPOINT ["kvnode"]
CMD ["serve"]
