services:
  web:
    environment:
      OIDC_ISSUER: ${OIDC_ISSUER}
      OIDC_CLIENT_ID: ${OIDC_CLIENT_ID}
      GITEA__service__DISABLE_REGISTRATION: "false"
      GITEA__service__ALLOW_ONLY_EXTERNAL_REGISTRATION: "true"
      GITEA__service__SHOW_REGISTRATION_BUTTON: "false"
      GITEA__oauth2_client__ENABLE_AUTO_REGISTRATION: "true"
      GITEA__oauth2_client__USERNAME: nickname
    secrets: [oidc-secret]
    configs: [{source: sign-in, target: /etc/stead/sign-in.sh}]
secrets:
  oidc-secret: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.oidc-secret"}
configs:
  sign-in:
    content: |
      register() {
        # The command takes the secret only as an argument, so it runs only after a change.
        wanted=$$({ echo "$$OIDC_ISSUER $$OIDC_CLIENT_ID"; cat /run/secrets/oidc-secret; } | sha256sum)
        [ "$$wanted" != "$$(cat /var/lib/gitea/stead-sign-in 2>/dev/null)" ] || return 0
        id=$$(gitea admin auth list | awk '$$2 == "stead" { print $$1 }')
        if [ -n "$$id" ]; then set -- update-oauth --id "$$id"; else set -- add-oauth; fi
        gitea admin auth "$$@" --name stead --provider openidConnect --scopes profile --scopes email \
          --auto-discover-url "$$OIDC_ISSUER/.well-known/openid-configuration" \
          --key "$$OIDC_CLIENT_ID" --secret "$$(cat /run/secrets/oidc-secret)" &&
          echo "$$wanted" > /var/lib/gitea/stead-sign-in
      }
      if ! register; then
        echo "Cannot register the sign-in at $$OIDC_ISSUER; retrying every minute." >&2
        until sleep 60 && register; do :; done &
      fi
