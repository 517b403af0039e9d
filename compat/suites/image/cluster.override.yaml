# Builds the images of docker/compose.cluster.yaml from a local base image and a prebuilt binary.
# cluster.py sets the variables.
services:
  broker-1: &broker
    build:
      context: ${PREBUILT_CONTEXT:?}
      args:
        BASE_IMAGE: ${BASE_IMAGE:?}
        BINARY: prebuilt
  broker-2: *broker
  broker-3: *broker
  etcd:
    build:
      args:
        BASE_IMAGE: ${BASE_IMAGE:?}
