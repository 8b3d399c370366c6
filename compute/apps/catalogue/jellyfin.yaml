x-stead: {timeout: 30m, hold: true}
services:
  web:
    image: ${IMAGE}
    restart: always
    environment:
      TZ: ${TZ}
      JELLYFIN_PublishedServerUrl: ${URL}
    volumes: [config:/config, cache:/cache, media:/media]
    healthcheck: {start_period: 25m}
    x-stead:
      ingress: {host: "${HOST}", port: 8096}
volumes:
  config:
  cache:
  media:
