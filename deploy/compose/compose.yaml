# Three monitors, three OSDs and an S3 gateway on one machine. See docs/how-to/install.md.
#
#   docker compose --file deploy/compose/compose.yaml --project-name kelp up --detach

x-container: &container
  image: kelp
  healthcheck: { disable: true } # The image's check applies only to kelp up.
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-with-key: &with-key
  <<: *container
  environment:
    KELP_COORDINATOR: &coordinator mon1:2181,mon2:2181,mon3:2181
    KELP_KEY_FILE: /etc/kelp/key/cluster.key

x-with-credential: &with-credential
  <<: *container
  restart: unless-stopped
  environment:
    KELP_COORDINATOR: *coordinator
    KELP_KEY_FILE: /etc/kelp/credential/credential.pem

x-monitor: &monitor
  <<: *with-key
  restart: unless-stopped
  depends_on:
    key: &completed { condition: service_completed_successfully }

x-osd: &osd
  <<: *with-credential
  depends_on:
    osd-credential: *completed

services:
  # These five run at every `up` and then exit. They create only what is missing.
  key:
    <<: *container
    build: { context: ../.., dockerfile: deploy/Containerfile }
    command: auth create-key /etc/kelp/key/cluster.key
    volumes: [key:/etc/kelp/key]
  init:
    <<: *with-key
    command: cluster init --if-not-exists --wait 5m --set controller/expected-osds=3 --set global/default-history=7d
    depends_on: { key: *completed, mon1: &started { condition: service_started }, mon2: *started, mon3: *started }
    volumes: [key:/etc/kelp/key:ro]
  osd-credential:
    <<: *with-key
    command: auth get-or-create osds --role osd --out /etc/kelp/credential/credential.pem
    depends_on: { init: *completed }
    volumes: [key:/etc/kelp/key:ro, osd-credential:/etc/kelp/credential]
  apply:
    <<: *with-key
    command: apply --at-start -f /etc/kelp/setup/kelp.yaml
    depends_on: { osd1: *started, osd2: *started, osd3: *started }
    volumes: [key:/etc/kelp/key:ro, "./setup:/etc/kelp/setup:ro,z"]
  gateway-credential:
    <<: *with-key
    command: auth get-or-create gateways --role gateway --out /etc/kelp/credential/credential.pem
    depends_on: { apply: *completed }
    volumes: [key:/etc/kelp/key:ro, gateway-credential:/etc/kelp/credential]

  mon1:
    <<: *monitor
    command: monitor --config /etc/kelp/zoo.cfg --id 1
    ports: ["127.0.0.1:9080:9080"]
    volumes: [key:/etc/kelp/key:ro, &zoo-cfg "./zoo.cfg:/etc/kelp/zoo.cfg:ro,z", mon1:/var/lib/kelp]
  mon2:
    <<: *monitor
    command: monitor --config /etc/kelp/zoo.cfg --id 2
    volumes: [key:/etc/kelp/key:ro, *zoo-cfg, mon2:/var/lib/kelp]
  mon3:
    <<: *monitor
    command: monitor --config /etc/kelp/zoo.cfg --id 3
    volumes: [key:/etc/kelp/key:ro, *zoo-cfg, mon3:/var/lib/kelp]

  osd1:
    <<: *osd
    command: osd run --dir /var/lib/kelp/osd --host osd1 --listen osd1:6800 --http 0.0.0.0:9100
    volumes: [osd-credential:/etc/kelp/credential, osd1:/var/lib/kelp]
  osd2:
    <<: *osd
    command: osd run --dir /var/lib/kelp/osd --host osd2 --listen osd2:6800 --http 0.0.0.0:9100
    volumes: [osd-credential:/etc/kelp/credential, osd2:/var/lib/kelp]
  osd3:
    <<: *osd
    command: osd run --dir /var/lib/kelp/osd --host osd3 --listen osd3:6800 --http 0.0.0.0:9100
    volumes: [osd-credential:/etc/kelp/credential, osd3:/var/lib/kelp]

  gateway:
    <<: *with-credential
    command: gateway run --listen 0.0.0.0:9000 --public-url http://localhost:9000 --http 0.0.0.0:9100
    depends_on: { gateway-credential: *completed }
    ports: ["127.0.0.1:9000:9000"]
    volumes: [gateway-credential:/etc/kelp/credential]

volumes:
  key:
  osd-credential:
  gateway-credential:
  mon1:
  mon2:
  mon3:
  osd1:
  osd2:
  osd3:
