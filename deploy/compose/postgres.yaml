# Three brokers on PostgreSQL with a synchronous standby, for development. See docs/manual/postgresql.md.
#
#   docker compose --file deploy/compose/postgres.yaml up --detach --wait
#
# The addresses of the brokers are those of cluster.yaml. Nothing promotes the standby automatically.
name: verdict-postgres

x-broker: &broker
  image: ${VERDICT_IMAGE:-localhost/verdict:0.5.0}
  depends_on:
    standby:
      condition: service_healthy
  # Podman ignores the health check of an OCI image, so it is repeated here.
  healthcheck:
    test: [CMD, verdict, health]
    interval: 5s
    start_period: 5m
  mem_limit: 1g
  restart: unless-stopped
  stop_grace_period: 1m

x-broker-environment: &broker-environment
  PGPASSWORD: verdict-secret
  KAFKA_VERDICT_BUCKET: postgres://verdict@primary:5432,standby:5432/verdict?durability=standby
  KAFKA_LISTENERS: HOST://:9092,INTERNAL://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_NUM_PARTITIONS: "3"

x-postgres: &postgres
  image: postgres:17
  healthcheck:
    test: [CMD, pg_isready, --host=127.0.0.1]
    interval: 2s
    retries: 60
  restart: unless-stopped

services:
  primary:
    <<: *postgres
    environment:
      POSTGRES_USER: verdict
      POSTGRES_PASSWORD: verdict-secret
    # The image creates the database before it runs this script, so that does not wait for the standby.
    entrypoint:
      - sh
      - -ec
      - |
        cat > /docker-entrypoint-initdb.d/replication.sh <<'END'
        echo "host replication verdict all scram-sha-256" >> "$$PGDATA/pg_hba.conf"
        printf '%s\n' "synchronous_standby_names = '*'" "wal_keep_size = 1GB" >> "$$PGDATA/postgresql.conf"
        END
        exec docker-entrypoint.sh postgres
    volumes:
      - primary:/var/lib/postgresql/data

  standby:
    <<: *postgres
    user: postgres
    environment:
      PGPASSWORD: verdict-secret
    entrypoint:
      - sh
      - -ec
      - |
        [ -s "$$PGDATA/PG_VERSION" ] || pg_basebackup -h primary -U verdict -D "$$PGDATA" --checkpoint=fast --write-recovery-conf
        chmod 700 "$$PGDATA"
        exec postgres
    depends_on:
      primary:
        condition: service_healthy
    volumes:
      - standby:/var/lib/postgresql/data

  broker-1:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INTERNAL://broker-1:19092
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9404:9404
    volumes:
      - broker-1:/data

  broker-2:
    <<: *broker
    environment:
      <<: *broker-environment
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,INTERNAL://broker-2:19092
    ports:
      - 127.0.0.1:9093:9092
      - 127.0.0.1:9405:9404
    volumes:
      - broker-2:/data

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
      - broker-3:/data

volumes:
  primary:
  standby:
  # These hold the evidence with which a broker notices that the database has lost acknowledged writes.
  broker-1:
  broker-2:
  broker-3:
