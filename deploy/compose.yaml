# A glasslog node with Docker or Podman: docker compose --file deploy/compose.yaml up --detach
# Add `--profile public` before `up` for the public service, which needs http.public_bind.
# deploy/Containerfile builds the image. /srv/glasslog has the node's configuration, keys and store, and belongs to user
# 10001: chown -R 10001:10001 /srv/glasslog
name: glasslog

x-service: &service
  image: glasslog
  # On the host's network, one configuration works with and without a container, and http.bind stays local.
  network_mode: host
  volumes:
    - ${GLASSLOG_FOLDER:-/srv/glasslog}:/srv/glasslog
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  restart: unless-stopped
  logging:
    options: {max-size: 50m, max-file: "5"}

x-health: &health
  interval: 15s
  timeout: 10s
  retries: 3
  start_period: 1m

services:
  node:
    <<: *service
    # Processes that share a store need different process ids (LMDB). The node is 1; the public service has an init.
    init: false
    # For encrypted keys, uncomment these lines and the last three of this file:
    # environment:
    #   GLASSLOG_PASSPHRASE_FILE: /run/secrets/glasslog-passphrase
    # secrets: [glasslog-passphrase]
    healthcheck:
      <<: *health
      test: [CMD, glasslog, node, ready, --node, /srv/glasslog/config.toml]

  public:
    <<: *service
    profiles: [public]
    init: true
    tmpfs: [/tmp, /srv/glasslog/keys]  # hides the node's keys from the process that anybody can reach
    command: [node, serve-public, --node, /srv/glasslog/config.toml]
    depends_on: [node]
    healthcheck:
      <<: *health
      test: [CMD, glasslog, node, ready, --public, --node, /srv/glasslog/config.toml]
# secrets:
#   glasslog-passphrase:
#     file: /etc/glasslog.passphrase  # of user 10001, mode 0400
