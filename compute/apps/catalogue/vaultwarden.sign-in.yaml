services:
  web:
    command:
      - /bin/sh
      - -ec
      - |
        cat /etc/ssl/certs/ca-certificates.crt /etc/stead/ca.pem > "$$SSL_CERT_FILE"
        exec /start.sh
    environment:
      SSL_CERT_FILE: /tmp/ca.pem
      SSO_ENABLED: "true"
      SSO_AUTHORITY: ${OIDC_ISSUER}
      SSO_CLIENT_ID: ${OIDC_CLIENT_ID}
      SSO_CLIENT_SECRET_FILE: /run/secrets/oidc-secret
      # Its clients refresh concurrently, and Stead revokes a sign-in whose refresh token is used twice.
      SSO_AUTH_ONLY_NOT_SESSION: "true"
    secrets: [oidc-secret]
    configs: [{source: ca, target: /etc/stead/ca.pem}]
secrets:
  oidc-secret: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.oidc-secret"}
configs:
  ca: {content: "${CLUSTER_CA:-}"}
