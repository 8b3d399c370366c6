x-stead: {timeout: 15m}
services:
  web:
    image: ${IMAGE}
    restart: always
    environment:
      TZ: ${TZ}
      GENERIC_TIMEZONE: ${TZ}
      N8N_HOST: ${HOST}
      N8N_EDITOR_BASE_URL: ${URL}/
      # Older versions read the second name.
      N8N_WEBHOOK_URL: ${URL}/
      WEBHOOK_URL: ${URL}/
      N8N_PROXY_HOPS: "1"
      N8N_SECURE_COOKIE: ${HTTPS}
    volumes: [data:/home/node/.n8n]
    healthcheck: {test: "wget -qO /dev/null http://127.0.0.1:5678/healthz/readiness", interval: 10s, start_period: 10m}
    x-stead:
      ingress: {host: "${HOST}", port: 5678}
      secret_environment:
        N8N_ENCRYPTION_KEY: app.${COMPOSE_PROJECT_NAME}.encryption-key
volumes:
  data:
