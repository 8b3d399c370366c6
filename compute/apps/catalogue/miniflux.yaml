include: [postgres.yaml]
x-stead: {timeout: 15m}
services:
  web:
    image: ${IMAGE}
    restart: always
    environment:
      BASE_URL: ${URL}
      DATABASE_URL: host=db user=app dbname=app sslmode=disable
      RUN_MIGRATIONS: "1"
      CREATE_ADMIN: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD_FILE: /run/secrets/admin-password
      TRUSTED_REVERSE_PROXY_NETWORKS: ${PROXY_NETWORK}
    secrets: [admin-password]
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: [CMD, /usr/bin/miniflux, -healthcheck, auto], interval: 10s, start_period: 10m}
    x-stead:
      ingress: {host: "${HOST}", port: 8080}
      secret_environment:
        PGPASSWORD: app.${COMPOSE_PROJECT_NAME}.db-password
secrets:
  admin-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-password"}
