# syntax=docker/dockerfile:1
# docker build -f docker/Dockerfile -t highwater .
# docker run -p 9092:9092 -v highwater-data:/data highwater

FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked --bin highwater && cp target/release/highwater /highwater

FROM debian:bookworm-slim
RUN useradd --system --uid 10001 --home-dir /data --create-home highwater
COPY --from=build /highwater /usr/local/bin/highwater
COPY LICENSE NOTICE /usr/share/doc/highwater/
USER highwater
VOLUME /data
EXPOSE 9092
STOPSIGNAL SIGTERM
# These are defaults: a mounted properties file, KAFKA_* variables and flags all override them (docs/configuration.md).
ENV HIGHWATER_DEFAULT_LISTENERS=PLAINTEXT://:9092 \
    HIGHWATER_DEFAULT_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092 \
    HIGHWATER_DEFAULT_LOG_DIRS=/data
# If no listener is on port 9092, set HIGHWATER_BROKER to the address that this check should use.
HEALTHCHECK --interval=10s --timeout=3s --start-period=5s CMD ["highwater", "topic", "list", "--timeout", "2"]
ENTRYPOINT ["highwater"]
