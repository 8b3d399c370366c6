x-stead: {timeout: 20m, hold: true}
services:
  web:
    image: ${IMAGE}
    restart: always
    # Home Assistant rejects requests from an unknown proxy, and has that setting only in its own storage.
    entrypoint:
      - /bin/sh
      - -ec
      - |
        mkdir -p /config/.storage
        [ -s /config/.storage/http ] || cat /etc/stead/http.json > /config/.storage/http
        exec /init
    environment:
      TZ: ${TZ}
    configs: [{source: http, target: /etc/stead/http.json}]
    volumes: [config:/config]
    stop_grace_period: 1m
    healthcheck: {test: "curl -fs -o /dev/null http://127.0.0.1:8123/manifest.json", interval: 10s, start_period: 15m}
    x-stead:
      ingress: {host: "${HOST}", port: 8123}
volumes:
  config:
configs:
  http:
    content: |
      {"version": 2, "minor_version": 2, "key": "http", "data": {"pending": null, "yaml_migration_done": true, "stable": {
        "server_port": 8123, "use_x_forwarded_for": true, "trusted_proxies": ["${PROXY_NETWORK}"],
        "cors_allowed_origins": ["https://cast.home-assistant.io"], "ip_ban_enabled": true, "login_attempts_threshold": -1,
        "ssl_profile": "modern", "use_x_frame_options": true,
        "created_at": "2026-01-01T00:00:00+00:00", "error": null, "error_message": null}}}
