# syntax=docker/dockerfile:1
# docker build -f docker/Dockerfile -t highwater .
# docker build -f docker/Dockerfile -t highwater:minimal --target minimal .
# docker run -p 9092:9092 -v highwater-data:/data highwater
#
# docs/start/containers.md describes the images and the build arguments.

ARG BUILD_IMAGE=docker.io/library/rust:1.100-bookworm
ARG BASE_IMAGE=docker.io/library/debian:bookworm-slim
# `compiled` builds the source; `prebuilt` takes the file ./highwater from the build context.
ARG BINARY=compiled

FROM ${BUILD_IMAGE} AS compiled
ARG PROFILE=dist
ARG FEATURES=default
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo install --locked --path . --bin highwater --profile "$PROFILE" --root /built \
        --no-default-features --features "$FEATURES" --config "profile.$PROFILE.debug=false" \
    && strip -o /highwater /built/bin/highwater

FROM scratch AS prebuilt
COPY highwater /highwater

# Podman 4.3 overlooks the default of ARG when it decides which stages to build.
FROM ${BINARY:-compiled} AS binary

FROM ${BASE_IMAGE} AS layout
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates
# Only a release has THIRD-PARTY-LICENSES.
COPY docker/layout.sh docker/scripts *LICENSE* NOTICE /source/
COPY --from=binary /highwater /source/highwater
RUN bash /source/layout.sh minimal /minimal && bash /source/layout.sh compatible /compatible

FROM scratch AS minimal
COPY --from=layout /minimal /
# These are defaults: a mounted properties file, KAFKA_* variables and flags all override them.
ENV HIGHWATER_DEFAULT_LISTENERS=PLAINTEXT://:9092 \
    HIGHWATER_DEFAULT_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092 \
    HIGHWATER_DEFAULT_CONTROLLER_LISTENER_NAMES=CONTROLLER \
    HIGHWATER_DEFAULT_LOG_DIRS=/data \
    HIGHWATER_ADDRESS_FILE=/dev/shm/highwater.address
# The instructions from here on, and the ENV above, are the same for both images.
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin KAFKA_HOME=/opt/kafka
USER 10001
VOLUME /data
EXPOSE 9092
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=2s --timeout=5s --start-period=60s --retries=5 CMD ["highwater-health"]
ENTRYPOINT ["highwater-entrypoint"]

FROM ${BASE_IMAGE} AS compatible
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates netcat-openbsd \
    && apt-get clean && rm -rf /var/lib/apt/lists/* \
    && useradd --system --uid 10001 --home-dir /data --no-create-home highwater
COPY --from=layout /compatible /
ENV HIGHWATER_DEFAULT_LISTENERS=PLAINTEXT://:9092 \
    HIGHWATER_DEFAULT_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092 \
    HIGHWATER_DEFAULT_CONTROLLER_LISTENER_NAMES=CONTROLLER \
    HIGHWATER_DEFAULT_LOG_DIRS=/data \
    HIGHWATER_ADDRESS_FILE=/dev/shm/highwater.address
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin KAFKA_HOME=/opt/kafka
USER 10001
VOLUME /data
EXPOSE 9092
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=2s --timeout=5s --start-period=60s --retries=5 CMD ["highwater-health"]
ENTRYPOINT ["highwater-entrypoint"]
