# Three members and the console on one machine, for development and trials: all containers share the CA's key.
# Without CMK, the customer key is a local file, which protects nothing. See docs/containers.md.
name: coffer

x-environment: &environment
  COFFER_CA_FILE: /etc/coffer/certs/ca.pem
  COFFER_CERTIFICATE_FILE: /etc/coffer/certs/operator.pem
  # From your shell, if it has them.
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:
  AWS_SESSION_TOKEN:

x-member: &member
  image: coffer
  pull_policy: never
  depends_on: {setup: {condition: service_completed_successfully}}
  restart: on-failure
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  ulimits: {memlock: 67108864}
  mem_limit: 2g
  # No swap space, which would hold documents in plain text.
  memswap_limit: 2g

services:
  setup:
    image: coffer
    build: {context: .., dockerfile: config/Dockerfile}
    environment: {CMK: "${CMK:-}"}
    volumes: ["setup:/etc/coffer"]
    healthcheck: {disable: true}
    entrypoint: [sh, -ec]
    command:
      - |
        mkdir -p /etc/coffer/markers
        test ! -e /etc/coffer/member-3.toml || exit 0
        if [ -z "$$CMK" ]; then
          CMK=$$(coffer dev-kms --dir /etc/coffer/kms create --region eu-central-1)
          set -- --kms-dir /etc/coffer/kms
        fi
        cofferd init --members 1=member-1:27101,2=member-2:27101,3=member-3:27101 \
          --cmk "$$CMK" --data-dir /var/lib/coffer --out /etc/coffer "$$@"

  # The markers are in the volume `setup`, so that a member that has lost its own volume refuses to start empty.
  member-1:
    <<: *member
    command: [--config, /etc/coffer/member-1.toml, --set, cluster.marker_dir=/etc/coffer/markers]
    environment: {<<: *environment, COFFER_ENDPOINTS: "member-1:27101"}
    volumes: ["setup:/etc/coffer", "member-1:/var/lib/coffer"]

  member-2:
    <<: *member
    command: [--config, /etc/coffer/member-2.toml, --set, cluster.marker_dir=/etc/coffer/markers]
    environment: {<<: *environment, COFFER_ENDPOINTS: "member-2:27101"}
    volumes: ["setup:/etc/coffer", "member-2:/var/lib/coffer"]

  member-3:
    <<: *member
    command: [--config, /etc/coffer/member-3.toml, --set, cluster.marker_dir=/etc/coffer/markers]
    environment: {<<: *environment, COFFER_ENDPOINTS: "member-3:27101"}
    volumes: ["setup:/etc/coffer", "member-3:/var/lib/coffer"]

  # It doesn't wait for healthy members: it is needed most while they are sealed.
  admin:
    <<: *member
    ports: ["127.0.0.1:8443:8443"]
    volumes: ["setup:/etc/coffer:ro", "admin:/var/lib/coffer"]
    healthcheck: {disable: true}
    entrypoint: [sh, -ec]
    command:
      - |
        test -e coffer-admin.toml || coffer-admin init --endpoints member-1:27101,member-2:27101,member-3:27101 \
          --certs /etc/coffer/certs --listen 0.0.0.0:8443
        exec coffer-admin serve

volumes: {setup: {}, member-1: {}, member-2: {}, member-3: {}, admin: {}}
