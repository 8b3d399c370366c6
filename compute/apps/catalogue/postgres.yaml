services:
  db:
    image: ${DB_IMAGE}
    restart: always
    environment:
      POSTGRES_USER: app
      POSTGRES_DB: app
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
      POSTGRES_INITDB_ARGS: --data-checksums
      PGDATA: /var/lib/postgresql/data
    secrets: [db-password]
    volumes: [db:/var/lib/postgresql/data]
    shm_size: 256mb
    stop_grace_period: 1m
    # The server that initializes the database does not listen on TCP.
    healthcheck: {test: pg_isready -h 127.0.0.1 -U app, interval: 10s, start_period: 5m}
volumes:
  db:
secrets:
  db-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.db-password"}
