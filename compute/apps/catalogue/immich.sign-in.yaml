services:
  web:
    # The image's entrypoint is `bash -c`.
    command:
      - |
        set -e
        (umask 077; printf '{"server": {"externalDomain": "%s"}, "oauth": {"enabled": true, "buttonText": "Sign in with Stead",
          "issuerUrl": "%s", "clientId": "%s", "clientSecret": "%s"}}' \
          "$$PUBLIC_URL" "$$OIDC_ISSUER" "$$OIDC_CLIENT_ID" "$$(cat /run/secrets/oidc-secret)" > "$$IMMICH_CONFIG_FILE")
        exec start.sh
    environment:
      PUBLIC_URL: ${URL}
      OIDC_ISSUER: ${OIDC_ISSUER}
      OIDC_CLIENT_ID: ${OIDC_CLIENT_ID}
      IMMICH_CONFIG_FILE: /tmp/immich.json
      NODE_EXTRA_CA_CERTS: /etc/stead/ca.pem
    secrets: [oidc-secret]
    configs: [{source: ca, target: /etc/stead/ca.pem}]
secrets:
  oidc-secret: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.oidc-secret"}
configs:
  ca: {content: "${CLUSTER_CA:-}"}
