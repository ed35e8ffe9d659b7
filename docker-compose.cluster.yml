# Five independent, durable Redis masters for trying the lock on one machine.
#
#   docker compose -f docker-compose.cluster.yml up -d
#   docker compose -f docker-compose.cluster.yml ps       repeat until all are healthy
#   docker compose -f docker-compose.cluster.yml down -v  stop them and delete their data
#
# They listen on 127.0.0.1, ports 7101 to 7105. Set QUORUMLOCK_IMAGE to use another
# image: Redis 7.0 or later, or Valkey. It must have redis-server and redis-cli on
# its path; Valkey installs links with these names.
#
# This file works with Compose 2 and docker-compose 1.29. It has no `version:` line,
# which is obsolete in the former and optional in the latter.

x-node: &node
  image: ${QUORUMLOCK_IMAGE:-redis:8}
  # Naming the program works both in the official images and in images that have
  # no entrypoint.
  command:
    - redis-server
    - --dir
    - /data
    # A key must be on disk before the node replies. With everysec, a power failure
    # loses recent locks, which the node may then grant again. The same applies to
    # no-appendfsync-on-rewrite during a rewrite.
    - --appendonly
    - "yes"
    - --appendfsync
    - always
    - --no-appendfsync-on-rewrite
    - "no"
    # A restart reads only the append-only file, so snapshots are unnecessary.
    - --save
    - ""
    # When memory is full, reject new locks instead of evicting held ones.
    - --maxmemory-policy
    - noeviction
    # Protected mode would reject connections through a published port, because
    # they come from the bridge's address. The ports are published only on loopback.
    - --protected-mode
    - "no"
  healthcheck:
    # Without -e, redis-cli exits with 0 even if the server replies with an error,
    # as it does while loading.
    test: [CMD, redis-cli, -e, ping]
    interval: 5s
    timeout: 2s
    retries: 3

services:
  node1:
    <<: *node
    ports: ["127.0.0.1:7101:6379"]
    volumes: ["node1:/data"]
  node2:
    <<: *node
    ports: ["127.0.0.1:7102:6379"]
    volumes: ["node2:/data"]
  node3:
    <<: *node
    ports: ["127.0.0.1:7103:6379"]
    volumes: ["node3:/data"]
  node4:
    <<: *node
    ports: ["127.0.0.1:7104:6379"]
    volumes: ["node4:/data"]
  node5:
    <<: *node
    ports: ["127.0.0.1:7105:6379"]
    volumes: ["node5:/data"]

volumes:
  node1:
  node2:
  node3:
  node4:
  node5:
