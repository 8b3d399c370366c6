x-stead: {timeout: 15m}
services:
  web:
    image: ${IMAGE}
    restart: always
    environment:
      TZ: ${TZ}
      DOMAIN: ${URL}
      SIGNUPS_ALLOWED: "false"
      ADMIN_TOKEN_FILE: /run/secrets/admin-password
    secrets: [admin-password]
    volumes: [data:/data]
    healthcheck: {start_period: 10m}
    x-stead:
      ingress: {host: "${HOST}", port: 80}
volumes:
  data:
secrets:
  admin-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-password"}
