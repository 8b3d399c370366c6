services:
  web:
    environment:
      OAUTH2_PROVIDER: oidc
      OAUTH2_OIDC_PROVIDER_NAME: Stead
      OAUTH2_OIDC_DISCOVERY_ENDPOINT: ${OIDC_ISSUER}
      OAUTH2_CLIENT_ID: ${OIDC_CLIENT_ID}
      OAUTH2_CLIENT_SECRET_FILE: /run/secrets/oidc-secret
      OAUTH2_REDIRECT_URL: ${URL}/oauth2/oidc/callback
      OAUTH2_USER_CREATION: "1"
    secrets: [oidc-secret]
    configs: [{source: ca, target: /etc/ssl/certs/stead.pem}]
secrets:
  oidc-secret: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.oidc-secret"}
configs:
  ca: {content: "${CLUSTER_CA:-}"}
