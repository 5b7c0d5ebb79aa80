# docker compose -f deploy/docker-compose.yml up --detach --wait
# Ports are published on loopback only. Set a user and a password before you change that.
services:
  firemq:
    build: ..
    image: firemq
    hostname: firemq
    init: true
    restart: unless-stopped
    stop_grace_period: 30s
    environment:
      FIREMQ_DEFAULT_USER: ${FIREMQ_DEFAULT_USER:-guest}
      FIREMQ_DEFAULT_PASS: ${FIREMQ_DEFAULT_PASS:-guest}
    ports:
      - 127.0.0.1:5672:5672
      - 127.0.0.1:5673:5673
      - 127.0.0.1:15672:15672
    volumes:
      - data:/data

volumes:
  data:
