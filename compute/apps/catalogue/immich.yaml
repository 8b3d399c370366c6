include: [postgres.yaml, queue.yaml]
x-stead: {timeout: 30m, hold: true}
services:
  web:
    image: ghcr.io/immich-app/immich-server:${VERSION}
    restart: always
    environment:
      TZ: ${TZ}
      DB_HOSTNAME: db
      DB_USERNAME: app
      DB_DATABASE_NAME: app
      REDIS_HOSTNAME: cache
      IMMICH_TRUSTED_PROXIES: ${PROXY_NETWORK}
    volumes: [library:/data]
    depends_on: {db: {condition: service_healthy}, cache: {condition: service_healthy}}
    healthcheck: {start_period: 25m}
    x-stead:
      ingress: {host: "${HOST}", port: 2283}
      secret_environment:
        DB_PASSWORD: app.${COMPOSE_PROJECT_NAME}.db-password
  # The server expects this name.
  immich-machine-learning:
    image: ghcr.io/immich-app/immich-machine-learning:${VERSION}
    restart: always
    volumes: [cache:/cache]
    healthcheck: {start_period: 10m}
volumes:
  library:
  cache:
