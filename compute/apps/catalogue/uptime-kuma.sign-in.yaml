services:
  web:
    x-stead:
      ingress: [{host: "${HOST}", sign_in: "${OIDC_CLIENT_ID}"}]
