# One container in place of three brokers, as in docs/start/containers.md.
services:
  kafka1:
    image: ${IMAGE}
    command:
      - dev
      - --advertise=INTERNAL://kafka1:29092,EXTERNAL://localhost:9092
      - --advertise=INTERNAL://kafka2:29092,EXTERNAL://localhost:9093
      - --advertise=INTERNAL://kafka3:29092,EXTERNAL://localhost:9094
    networks: { default: { aliases: [kafka2, kafka3] } }
    healthcheck: { test: [CMD, cub, kafka-ready, -b, "localhost:9092", "3", "1"], interval: 1s }
  client:
    image: ${IMAGE}
    depends_on:
      kafka1: {condition: service_healthy}
    command:
      - bash
      - -ec
      - |
        kafka-topics --bootstrap-server kafka3:29092 --create --topic t --replica-assignment 2:3:1
        echo hello | kafka-console-producer --bootstrap-server kafka2:29092 --topic t
        kafka-console-consumer --bootstrap-server kafka1:29092 --topic t --from-beginning --max-messages 1
