x-stead: {timeout: 15m, hold: true}
services:
  web:
    image: ${IMAGE}
    restart: always
    environment:
      TZ: ${TZ}
      UPTIME_KUMA_DB_TYPE: sqlite
    # For ping.
    cap_add: [NET_RAW]
    volumes: [data:/app/data]
    x-stead:
      ingress: {host: "${HOST}", port: 3001}
volumes:
  data:
