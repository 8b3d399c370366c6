include: [postgres.yaml, queue.yaml]
x-stead: {timeout: 30m}
x-netbox: &netbox
  image: ${IMAGE}
  restart: always
  user: netbox:root
  environment:
    TIME_ZONE: ${TZ}
    ALLOWED_HOSTS: ${HOST}
    CSRF_TRUSTED_ORIGINS: ${URL}
    DB_HOST: db
    DB_USER: app
    DB_NAME: app
    REDIS_HOST: cache
    MEDIA_ROOT: /opt/netbox/netbox/media
    SUPERUSER_NAME: admin
  # The image reads the files with these names.
  secrets:
    - {source: db-password, target: db_password}
    - {source: secret-key, target: secret_key}
    - {source: token-pepper, target: api_token_pepper_1}
    - {source: admin-password, target: superuser_password}
    - {source: admin-token, target: superuser_api_token}
  volumes: [media:/opt/netbox/netbox/media, reports:/opt/netbox/netbox/reports, scripts:/opt/netbox/netbox/scripts]
services:
  web:
    <<: *netbox
    depends_on: {db: {condition: service_healthy}, cache: {condition: service_healthy}}
    healthcheck: {test: "curl -fs -o /dev/null http://localhost:8080/login/", interval: 15s, start_period: 25m}
    x-stead:
      ingress: {host: "${HOST}", port: 8080}
  worker:
    <<: *netbox
    command: [/opt/netbox/venv/bin/python, /opt/netbox/netbox/manage.py, rqworker]
    depends_on: {web: {condition: service_healthy}}
volumes:
  media:
  reports:
  scripts:
secrets:
  secret-key: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.secret-key"}
  token-pepper: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.token-pepper"}
  admin-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-password"}
  admin-token: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-token"}
