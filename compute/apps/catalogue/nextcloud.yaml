include: [postgres.yaml, valkey.yaml]
x-stead: {timeout: 30m}
x-nextcloud: &nextcloud
  image: ${IMAGE}
  restart: always
  environment:
    TZ: ${TZ}
    POSTGRES_HOST: db
    POSTGRES_USER: app
    POSTGRES_DB: app
    REDIS_HOST: cache
    NEXTCLOUD_ADMIN_USER: admin
    NEXTCLOUD_TRUSTED_DOMAINS: ${HOST}
    OVERWRITECLIURL: ${URL}
    TRUSTED_PROXIES: ${PROXY_NETWORK}
    APACHE_DISABLE_REWRITE_IP: "1"
    APACHE_BODY_LIMIT: "0"
  volumes: [data:/var/www/html]
services:
  web:
    <<: *nextcloud
    configs: [{source: host, target: /docker-entrypoint-hooks.d/before-starting/host.sh, mode: "0755"}]
    depends_on: {db: {condition: service_healthy}, cache: {condition: service_healthy}}
    healthcheck: {test: "curl -fs -o /dev/null http://localhost/status.php", interval: 15s, start_period: 25m}
    x-stead:
      ingress: {host: "${HOST}", port: 80}
      secret_environment:
        POSTGRES_PASSWORD: app.${COMPOSE_PROJECT_NAME}.db-password
        NEXTCLOUD_ADMIN_PASSWORD: app.${COMPOSE_PROJECT_NAME}.admin-password
  cron:
    <<: *nextcloud
    entrypoint: /cron.sh
    stop_signal: SIGKILL
    depends_on: {web: {condition: service_healthy}}
volumes:
  data:
configs:
  # The image applies NEXTCLOUD_TRUSTED_DOMAINS only to a new installation.
  host:
    content: |
      #!/bin/sh
      php /var/www/html/occ config:system:set trusted_domains 1 --value "$$NEXTCLOUD_TRUSTED_DOMAINS"
