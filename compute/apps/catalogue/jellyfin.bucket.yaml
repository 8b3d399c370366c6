services:
  web:
    volumes: ["bucket:/media:ro"]
volumes:
  bucket: {x-stead: {bucket: "${MEDIA_BUCKET}"}}
