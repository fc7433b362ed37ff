# Three containers on one machine: for evaluation, not for production.
#   docker load -i starling-0.3.0-dev-amd64.docker.tar.gz
#   openssl rand -hex 32 > deploy/docker/secret
#   openssl rand -hex 32 > deploy/docker/password
#   docker compose -f deploy/docker/compose.yaml up
# Traffic between the containers is plain: `insecure` says that their network is trusted.
name: starling

x-node: &node
  image: starling:0.3.0-dev
  pull_policy: never
  command: [serve]
  restart: unless-stopped
  stop_grace_period: 30s
  secrets: [secret, password]

x-environment: &environment
  STARLING_CLUSTER_ID: compose
  STARLING_CLUSTER_SECRET_FILE: /run/secrets/secret
  STARLING_SERVE_PASSWORD_FILE: /run/secrets/password
  STARLING_PASSWORD_FILE: /run/secrets/password
  STARLING_INSECURE: "true"
  STARLING_REDIS_ADDRESS: 0.0.0.0:7001
  STARLING_SENTINEL_ADDRESS: 0.0.0.0:11001
  STARLING_CLUSTER_ADDRESS: 0.0.0.0:12001
  STARLING_HTTP_ADDRESS: 0.0.0.0:8001
  STARLING_PEER_ADDRESS: 0.0.0.0:9001
  STARLING_MEMBERS: >-
    1,dc1,r1,n1:7001,n1:9001,n1:8001;2,dc1,r2,n2:7001,n2:9001,n2:8001;3,dc1,r3,n3:7001,n3:9001,n3:8001

services:
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      STARLING_NODE_ID: "1"
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:8001:8001"]
    volumes: ["n1:/var/lib/starling"]
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      STARLING_NODE_ID: "2"
    ports: ["127.0.0.1:7002:7001", "127.0.0.1:8002:8001"]
    volumes: ["n2:/var/lib/starling"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      STARLING_NODE_ID: "3"
    ports: ["127.0.0.1:7003:7001", "127.0.0.1:8003:8001"]
    volumes: ["n3:/var/lib/starling"]
  # Founds the cluster and exits. Docker does not restart it with the nodes, but each `compose up`
  # runs it: that changes nothing unless all three volumes are empty.
  init:
    <<: *node
    command: [init]
    restart: "no"
    depends_on: [n1, n2, n3]
    secrets: [password]
    environment:
      STARLING_NODE: n1:7001
      STARLING_PASSWORD_FILE: /run/secrets/password

secrets:
  secret:
    file: ./secret
  password:
    file: ./password

volumes:
  n1:
  n2:
  n3:
