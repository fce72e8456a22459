# One broker for a developer's machine: docker compose -f deploy/compose.yaml up --build
# Programs on the machine use localhost:9092, containers of the same network kafka:29092.
# The console is at http://localhost:8080, the schema registry at http://localhost:8081 and http://kafka:8081.
services:
  kafka:
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    image: hanzoai/stream:0.10.0
    hostname: kafka
    environment:
      KAFKA_CFG_NODE_ID: "0"
      KAFKA_CFG_PROCESS_ROLES: broker,controller
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9094
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_LISTENERS: HOST://:9092,INSIDE://:29092,CONTROLLER://localhost:9094
      KAFKA_CFG_ADVERTISED_LISTENERS: HOST://localhost:9092,INSIDE://kafka:29092
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE: "true"
      # Connections to a published port do not come from the container's loopback.
      KAFKA_CFG_HANZO_CONSOLE_HOSTS: localhost,127.0.0.1
    ports:
      - "127.0.0.1:9092:9092"
      - "127.0.0.1:8080:8080"
      - "127.0.0.1:8081:8081"
    volumes:
      - kafka_data:/bitnami/kafka
    healthcheck:
      test: ["CMD", "/usr/local/bin/hanzo-stream", "cluster", "status", "--bootstrap-server", "localhost:29092", "--timeout", "3s"]
      interval: 10s
      timeout: 5s
      retries: 3
      start_period: 5s
    stop_grace_period: 60s
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  kafka_data:
