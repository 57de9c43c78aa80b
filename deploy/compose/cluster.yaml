# Three brokers and an S3 server, for development. See docs/manual/containers.md.
#
#   docker compose --file deploy/compose/cluster.yaml up --detach --wait
#
# Clients on the host connect to localhost:9092, localhost:9093 and localhost:9094, and other
# containers to broker-1:19092, broker-2:19092 and broker-3:19092. Neither needs to authenticate.
# The web consoles are on ports 9404, 9405 and 9406.
name: verdict-cluster

x-s3-credentials: &s3-credentials
  AWS_ACCESS_KEY_ID: verdict
  AWS_SECRET_ACCESS_KEY: verdict-secret

x-broker: &broker
  image: ${VERDICT_IMAGE:-localhost/verdict:0.5.0}
  depends_on:
    create-bucket:
      condition: service_completed_successfully
  # Podman ignores the health check of an OCI image, so it is repeated here.
  healthcheck:
    test: [CMD, verdict, health]
    interval: 5s
    start_period: 5m
  mem_limit: 1g
  restart: unless-stopped
  stop_grace_period: 1m

x-broker-environment: &broker-environment
  <<: *s3-credentials
  AWS_ENDPOINT: http://s3:8333
  AWS_ALLOW_HTTP: "true"
  AWS_REGION: us-east-1
  KAFKA_VERDICT_BUCKET: s3://verdict
  KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_NUM_PARTITIONS: "3"

services:
  s3:
    # Do not use an earlier version: concurrent conditional PUTs to one key can all succeed there.
    image: &s3-image chrislusf/seaweedfs:4.18
    command: [server, -s3, -dir=/data, -ip=s3, -volume.max=0, -master.volumeSizeLimitMB=256]
    environment: *s3-credentials
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://s3:8333/healthz"]
      interval: 2s
      retries: 30
    volumes:
      - objects:/data
    restart: unless-stopped

  create-bucket:
    image: *s3-image
    entrypoint: [sh, -c, "echo s3.bucket.create -name verdict | weed shell -master=s3:9333"]
    depends_on:
      s3:
        condition: service_healthy

  broker-1:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://broker-1:19092
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9404:9404

  broker-2:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,INTERNAL://broker-2:19092
    ports:
      - 127.0.0.1:9093:9092
      - 127.0.0.1:9405:9404

  broker-3:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9094,INTERNAL://broker-3:19092
    ports:
      - 127.0.0.1:9094:9092
      - 127.0.0.1:9406:9404

volumes:
  objects:
