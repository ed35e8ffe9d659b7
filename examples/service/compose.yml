services:
  redis:
    image: ${QUORUMLOCK_IMAGE:-redis:8}
    command: [redis-server, --maxmemory-policy, noeviction, --protected-mode, "no"]
  service:
    image: ${GO_IMAGE:-golang:1.26}
    volumes: ["../..:/src:ro"]
    command: [sh, -c, "GOWORK=off go build -C /src/examples -buildvcs=false -o /service ./service && exec /service"]
    environment: {REDLOCK_NODES: "redis://redis:6379", REDLOCK_PREFIX: "lock:", HTTP_ADDR: ":8080"}
    ports: ["127.0.0.1:8080:8080"]
    stop_grace_period: 30s # longer than the 25 s that main.go allows running work
