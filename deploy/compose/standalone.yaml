# One broker, without authentication. See docs/manual/containers.md.
#
#   docker compose --file deploy/compose/standalone.yaml up --detach --wait
#
# Clients on the host connect to localhost:9092, and other containers to verdict:19092.
# The web console is at http://localhost:9404.
name: verdict

services:
  verdict:
    image: ${VERDICT_IMAGE:-localhost/verdict:0.5.0}
    environment:
      KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://verdict:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9404:9404
    volumes:
      - data:/data
    # Podman ignores the health check of an OCI image, so it is repeated here.
    healthcheck:
      test: [CMD, verdict, health]
      interval: 5s
      start_period: 5m
    mem_limit: 1g
    restart: unless-stopped
    stop_grace_period: 1m

volumes:
  data:
