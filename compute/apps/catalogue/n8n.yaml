x-stead: {timeout: 15m, hold: true}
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
      N8N_RUNNERS_MODE: external
      N8N_RUNNERS_BROKER_LISTEN_ADDRESS: 0.0.0.0
    volumes: [data:/home/node/.n8n]
    healthcheck: {test: "wget -qO /dev/null http://127.0.0.1:5678/healthz/readiness", interval: 10s, start_period: 10m}
    x-stead:
      ingress: {host: "${HOST}", port: 5678}
      secret_environment:
        N8N_ENCRYPTION_KEY: app.${COMPOSE_PROJECT_NAME}.encryption-key
        N8N_RUNNERS_AUTH_TOKEN: app.${COMPOSE_PROJECT_NAME}.runner-token
  # Runs the code in workflows, which could otherwise read the encryption key.
  runner:
    image: ${RUNNER_IMAGE}
    restart: always
    environment:
      GENERIC_TIMEZONE: ${TZ}
      N8N_RUNNERS_TASK_BROKER_URI: http://web:5679
    depends_on: {web: {condition: service_healthy}}
    x-stead:
      secret_environment:
        N8N_RUNNERS_AUTH_TOKEN: app.${COMPOSE_PROJECT_NAME}.runner-token
volumes:
  data:
