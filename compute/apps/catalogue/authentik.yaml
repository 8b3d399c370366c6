include: [postgres.yaml]
x-stead: {timeout: 20m}
x-authentik: &authentik
  image: ${IMAGE}
  restart: always
  environment:
    AUTHENTIK_POSTGRESQL__HOST: db
    AUTHENTIK_POSTGRESQL__USER: app
    AUTHENTIK_POSTGRESQL__NAME: app
    AUTHENTIK_POSTGRESQL__PASSWORD: file:///run/secrets/db-password
    AUTHENTIK_SECRET_KEY: file:///run/secrets/secret-key
    AUTHENTIK_LISTEN__TRUSTED_PROXY_CIDRS: 127.0.0.0/8,${PROXY_NETWORK}
  secrets: [db-password, secret-key]
  volumes: [data:/data]
  shm_size: 512mb
  depends_on: {db: {condition: service_healthy}}
  healthcheck: {test: [CMD, ak, healthcheck], start_period: 15m}
services:
  web:
    <<: *authentik
    command: server
    x-stead:
      ingress: {host: "${HOST}", port: 9000}
      secret_environment: &bootstrap
        AUTHENTIK_BOOTSTRAP_PASSWORD: app.${COMPOSE_PROJECT_NAME}.admin-password
  worker:
    <<: *authentik
    command: worker
    x-stead: {secret_environment: *bootstrap}
volumes:
  data:
secrets:
  secret-key: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.secret-key"}
