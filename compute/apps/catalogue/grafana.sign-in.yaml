services:
  web:
    environment:
      GF_AUTH_GENERIC_OAUTH_ENABLED: "true"
      GF_AUTH_GENERIC_OAUTH_NAME: Stead
      GF_AUTH_GENERIC_OAUTH_CLIENT_ID: ${OIDC_CLIENT_ID}
      GF_AUTH_GENERIC_OAUTH_CLIENT_SECRET__FILE: /run/secrets/oidc-secret
      GF_AUTH_GENERIC_OAUTH_SCOPES: openid profile email
      GF_AUTH_GENERIC_OAUTH_AUTH_URL: ${OIDC_ISSUER}/authorize
      GF_AUTH_GENERIC_OAUTH_TOKEN_URL: ${OIDC_ISSUER}/token
      GF_AUTH_GENERIC_OAUTH_API_URL: ${OIDC_ISSUER}/userinfo
      GF_AUTH_GENERIC_OAUTH_USE_PKCE: "true"
      GF_AUTH_GENERIC_OAUTH_LOGIN_ATTRIBUTE_PATH: preferred_username
      GF_AUTH_GENERIC_OAUTH_SKIP_ORG_ROLE_SYNC: "true"
    secrets: [oidc-secret]
secrets:
  oidc-secret: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.oidc-secret"}
