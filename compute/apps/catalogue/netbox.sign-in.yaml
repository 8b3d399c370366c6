services:
  web:
    command:
      - /bin/sh
      - -ec
      - |
        cat /etc/ssl/certs/ca-certificates.crt /etc/stead/ca.pem > "$$REQUESTS_CA_BUNDLE"
        exec /opt/netbox/docker-entrypoint.sh /opt/netbox/launch-netbox.sh
    environment:
      REQUESTS_CA_BUNDLE: /tmp/ca.pem
      # REMOTE_AUTH_ENABLED stays off, because it makes NetBox trust a request header.
      REMOTE_AUTH_BACKEND: social_core.backends.open_id_connect.OpenIdConnectAuth
      SOCIAL_AUTH_OIDC_OIDC_ENDPOINT: ${OIDC_ISSUER}
      SOCIAL_AUTH_OIDC_KEY: ${OIDC_CLIENT_ID}
    secrets: [{source: oidc-secret, target: oidc_secret}]
    configs: [{source: ca, target: /etc/stead/ca.pem}]
secrets:
  oidc-secret: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.oidc-secret"}
configs:
  ca: {content: "${CLUSTER_CA:-}"}
