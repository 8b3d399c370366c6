# Gitea and Forgejo, with SQLite. Their rootless images have the same layout and commands.
x-stead: {timeout: 20m}
services:
  web:
    image: ${IMAGE}
    restart: always
    command:
      - /bin/sh
      - -ec
      - |
        gitea migrate
        administrators=$$(gitea admin user list --admin)
        if ! echo "$$administrators" | grep -q '^[0-9]'; then
          gitea admin user create --admin --username root --email root@localhost.localdomain \
            --must-change-password=false --password "$$(cat /run/secrets/admin-password)"
        fi
        [ ! -f /etc/stead/sign-in.sh ] || . /etc/stead/sign-in.sh
        sync -f /var/lib/gitea
        exec gitea web
    environment:
      TZ: ${TZ}
      GITEA_APP_INI: /var/lib/gitea/custom/conf/app.ini
      GITEA__server__DOMAIN: ${HOST}
      GITEA__server__ROOT_URL: ${URL}/
      GITEA__server__START_SSH_SERVER: "true"
      GITEA__server__SSH_DOMAIN: ${HOST}
      GITEA__server__SSH_PORT: ${SSH_PORT}
      GITEA__server__SSH_LISTEN_PORT: "2222"
      GITEA__database__DB_TYPE: sqlite3
      GITEA__database__SQLITE_TIMEOUT: "10000"
      # In the other modes, Gitea acknowledges a transaction before its commit is on disk.
      GITEA__database__SQLITE_JOURNAL_MODE: PERSIST
      GITEA__security__INSTALL_LOCK: "true"
      GITEA__security__SECRET_KEY_URI: file:/run/secrets/secret-key
      GITEA__security__REVERSE_PROXY_TRUSTED_PROXIES: ${PROXY_NETWORK}
      GITEA__service__DISABLE_REGISTRATION: "true"
      GITEA__openid__ENABLE_OPENID_SIGNIN: "false"
      GITEA__session__PROVIDER: db
      GITEA__webhook__ALLOWED_HOST_LIST: ${WEBHOOK_HOSTS}
      # By default, Git acknowledges a push before it is on disk. 0X2E stands for a dot.
      GITEA__git_0X2E_config__core_0X2E_fsync: all
    secrets: [admin-password, secret-key]
    configs: [{source: ca, target: /etc/ssl/certs/stead.pem}]
    volumes: [data:/var/lib/gitea]
    tmpfs: [/etc/gitea]
    ports: ["${SSH_PORT}:2222"]
    healthcheck: {test: "wget -qO /dev/null http://127.0.0.1:3000/api/healthz", interval: 10s, start_period: 15m}
    x-stead:
      ingress: {host: "${HOST}", port: 3000}
volumes:
  data:
secrets:
  admin-password: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.admin-password"}
  secret-key: {external: true, name: "app.${COMPOSE_PROJECT_NAME}.secret-key"}
configs:
  ca: {content: "${CLUSTER_CA:-}"}
