services:
  web:
    environment:
      OIDC_ISSUER: ${OIDC_ISSUER}
      OIDC_CLIENT_ID: ${OIDC_CLIENT_ID}
    configs:
      - {source: sign-in, target: /docker-entrypoint-hooks.d/before-starting/sign-in.sh, mode: "0755"}
      - {source: ca, target: /etc/stead/ca.pem}
    x-stead:
      secret_environment:
        OIDC_SECRET: app.${COMPOSE_PROJECT_NAME}.oidc-secret
configs:
  ca: {content: "${CLUSTER_CA:-}"}
  sign-in:
    content: |
      #!/bin/sh
      occ() { php /var/www/html/occ "$$@"; }
      ! grep -q CERTIFICATE /etc/stead/ca.pem || occ security:certificates:import /etc/stead/ca.pem
      # The issuer usually has a private address.
      occ config:system:set allow_local_remote_servers --type boolean --value true &&
        occ app:enable user_oidc &&
        occ user_oidc:provider Stead --clientid "$$OIDC_CLIENT_ID" --clientsecret-env OIDC_SECRET \
          --discoveryuri "$$OIDC_ISSUER/.well-known/openid-configuration" ||
        echo "Cannot set up the sign-in; the next start tries again." >&2
