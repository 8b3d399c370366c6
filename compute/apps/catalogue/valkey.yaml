services:
  cache:
    image: valkey/valkey:8-alpine
    restart: always
    command: [valkey-server, --save, ""]
    tmpfs: [/data]
    healthcheck: {test: valkey-cli ping, interval: 10s}
