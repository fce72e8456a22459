# Written as for Confluent's image, with a start script, a health check and an init container.
services:
  kafka:
    image: hanzoai/stream:8.0.500
    command: [bash, -c, "[[ -x /etc/confluent/docker/run ]] && exec /etc/confluent/docker/run"]
    ports: ["127.0.0.1:19092:19092"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: INSIDE://:9092,OUTSIDE://:19092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka:9092,OUTSIDE://127.0.0.1:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_SSL_ENABLED_MECHANISMS: PLAIN,SSL
    volumes: ["data:/tmp/kafka-logs"]
    healthcheck:
      test: [CMD, /usr/bin/kafka-topics, --bootstrap-server, "kafka:9092", --list]
  topics:
    image: hanzoai/stream:8.0.500
    profiles: [init]
    command: >
      bash -c 'cub kafka-ready -b kafka:9092 1 60
      && kafka-topics --bootstrap-server kafka:9092 --create -topic orders
      && echo from the init container | kafka-console-producer --bootstrap-server kafka:9092 -topic orders'
volumes:
  data:
