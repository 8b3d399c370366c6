x-stead: {timeout: 15m}
services:
  web:
    image: ${IMAGE}
    restart: always
    environment:
      GF_SERVER_ROOT_URL: ${URL}/
      GF_SECURITY_COOKIE_SECURE: ${HTTPS}
      GF_SECURITY_ADMIN_PASSWORD__FILE: /run/secrets/admin-password
      GF_SECURITY_SECRET_KEY__FILE: /run/secrets/secret-key
    secrets: [admin-password, secret-key]
    configs: [{source: ca, target: /etc/ssl/certs/stead.pem}]
    volumes: [data:/var/lib/grafana]
    healthcheck: {test: "wget -qO /dev/null http://127.0.0.1:3000/api/health", interval: 10s, start_period: 10m}
    x-stead:
      ingress: {host: "${HOST}", port: 3000}
volumes:
  data:
secrets:
  admin-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-password"}
  secret-key: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.secret-key"}
configs:
  ca: {content: "${CLUSTER_CA:-}"}
