# From the root of the repository:
#   docker build -f nodes/packages/Dockerfile --build-arg GREYLAG_BUILD_COMMIT=$(git rev-parse HEAD) -t greylag:0.2.0 .
FROM node:20-bookworm-slim AS node

FROM rust:1.95-bookworm AS build
COPY --from=node /usr/local /opt/node
ENV PATH=/opt/node/bin:$PATH GREYLAG_REQUIRE_CONSOLE=1
WORKDIR /src
COPY . .
ARG GREYLAG_BUILD_COMMIT
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked -p greylag && strip -o /greylag target/release/greylag

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates openssl \
    && rm -rf /var/lib/apt/lists/* \
    && useradd --uid 7400 --user-group --home-dir /var/lib/greylag --shell /usr/sbin/nologin greylag \
    && install -d -m 700 -o greylag -g greylag /var/lib/greylag /etc/greylag
COPY --from=build /greylag /usr/local/bin/greylag
USER 7400:7400
ENV GREYLAG_DATA_DIR=/var/lib/greylag
WORKDIR /var/lib/greylag
VOLUME /var/lib/greylag
EXPOSE 7400/udp 5439 8000 50051
ENTRYPOINT ["greylag"]
# A published port does not reach the container's loopback. Clients need TLS and a token.
CMD ["node", "--dev", "--hide-token", "--expose", "localhost"]
