# Three nodes on one machine, with a join token and a certificate that the first start creates.
name: greylag

x-image: &image
  image: greylag:0.2.0
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  GREYLAG_LISTEN: 0.0.0.0:7400
  GREYLAG_SEEDS: '["node1:7400", "node2:7400", "node3:7400"]'
  GREYLAG_EXPECT: "3"
  GREYLAG_JOIN_TOKEN: file:/etc/greylag/join.token
  GREYLAG_FLIGHT__LISTEN: 0.0.0.0:50051
  GREYLAG_POSTGRES__LISTEN: 0.0.0.0:5439
  GREYLAG_HTTP__LISTEN: 0.0.0.0:8000
  GREYLAG_GATEWAY__CERTIFICATE: /etc/greylag/gateway.pem
  GREYLAG_GATEWAY__KEY: /etc/greylag/gateway.key
  GREYLAG_TLS_CA: /etc/greylag/gateway.pem

x-node: &node
  <<: *image
  command: [node, --hide-token]
  depends_on:
    secrets: { condition: service_completed_successfully }
  restart: unless-stopped
  # Longer than `timing.stop_grace_ms` and the stop that follows it.
  stop_grace_period: 40s
  tmpfs: [/tmp]
  healthcheck:
    test: [CMD, greylag, sql, -c, SELECT 1]
    start_period: 1m

services:
  secrets:
    <<: *image
    build: { context: ../.., dockerfile: nodes/packages/Dockerfile }
    working_dir: /etc/greylag
    entrypoint: [sh, -ec]
    command:
      - |
        [ ! -s join.token ] || exit 0
        umask 077
        openssl req -x509 -newkey rsa:2048 -nodes -days 825 -keyout gateway.key -out gateway.pem -subj /CN=greylag \
          -addext basicConstraints=critical,CA:FALSE \
          -addext subjectAltName=DNS:node1,DNS:node2,DNS:node3,DNS:localhost,IP:127.0.0.1
        echo "gl1.-.compose.$$(openssl rand -hex 16)" > join.token
    volumes: ["secrets:/etc/greylag"]
  node1:
    <<: *node
    environment:
      <<: *environment
      GREYLAG_NAME: node1
      GREYLAG_ADVERTISE: node1:7400
      GREYLAG_FLIGHT__ADVERTISE: node1:50051
      GREYLAG_SERVER: node1:50051
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:5439:5439", "127.0.0.1:8000:8000"]
    volumes: ["node1:/var/lib/greylag", "secrets:/etc/greylag:ro"]
  node2:
    <<: *node
    environment:
      <<: *environment
      GREYLAG_NAME: node2
      GREYLAG_ADVERTISE: node2:7400
      GREYLAG_FLIGHT__ADVERTISE: node2:50051
      GREYLAG_SERVER: node2:50051
    ports: ["127.0.0.1:50052:50051", "127.0.0.1:5440:5439", "127.0.0.1:8001:8000"]
    volumes: ["node2:/var/lib/greylag", "secrets:/etc/greylag:ro"]
  node3:
    <<: *node
    environment:
      <<: *environment
      GREYLAG_NAME: node3
      GREYLAG_ADVERTISE: node3:7400
      GREYLAG_FLIGHT__ADVERTISE: node3:50051
      GREYLAG_SERVER: node3:50051
    ports: ["127.0.0.1:50053:50051", "127.0.0.1:5441:5439", "127.0.0.1:8002:8000"]
    volumes: ["node3:/var/lib/greylag", "secrets:/etc/greylag:ro"]

volumes:
  secrets:
  node1:
  node2:
  node3:
