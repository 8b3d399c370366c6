# Valkey for apps that keep background jobs in it, which must survive a restart.
services:
  cache:
    image: valkey/valkey:8-alpine
    restart: always
    command: [valkey-server, --save, "", --appendonly, "yes"]
    volumes: [queue:/data]
    healthcheck: {test: valkey-cli ping, interval: 10s, start_period: 5m}
volumes:
  queue:
