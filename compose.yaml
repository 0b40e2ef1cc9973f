# The lab in containers: a server on 9000 and three clients on 8001 to 8003 that register with it.
#   docker compose up --build
# Then as in docs/concepts/lab.md. http://127.0.0.1:9000 has a button that starts a training session of all clients. Metrics of
# the clients for Prometheus are on 9191 to 9193. With GPUs: -f compose.yaml -f compose.gpu.yaml
# With curves of all trainings in Grafana, on http://127.0.0.1:3000/d/fedjob:
#   docker compose --profile monitoring up --build
name: fedjob-lab

# Anybody who reaches these ports may use the lab: they are published on loopback alone.
x-client: &client
  image: fedjob.invalid/client:lab
  build:
    context: .
    dockerfile: images/client/Dockerfile
    target: client
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp, /home/fedjob]
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]
  depends_on: [server]

services:
  server:
    image: fedjob.invalid/server:lab
    build:
      context: .
      dockerfile: images/server/Dockerfile
    restart: unless-stopped
    read_only: true
    tmpfs: [/tmp, /home/fedjob]
    cap_drop: [ALL]
    security_opt: [no-new-privileges:true]
    environment:
      FEDJOB_PORT: "9000"
      FEDJOB_INSECURE: "1"
    ports: ["127.0.0.1:9000:9000"]
    volumes: ["models:/data"]

  client-1:
    <<: *client
    environment:
      FEDJOB_PORT: "8001"
      FEDJOB_METRICS_PORT: "9191"
      FEDJOB_INSECURE: "1"
      FEDJOB_INDEX: "0"
      SERVER_URL: http://server:9000
      CLIENT_URL: http://client-1:8001
    ports: ["127.0.0.1:8001:8001", "127.0.0.1:9191:9191"]

  client-2:
    <<: *client
    environment:
      FEDJOB_PORT: "8002"
      FEDJOB_METRICS_PORT: "9192"
      FEDJOB_INSECURE: "1"
      FEDJOB_INDEX: "1"
      SERVER_URL: http://server:9000
      CLIENT_URL: http://client-2:8002
    ports: ["127.0.0.1:8002:8002", "127.0.0.1:9192:9192"]

  client-3:
    <<: *client
    environment:
      FEDJOB_PORT: "8003"
      FEDJOB_METRICS_PORT: "9193"
      FEDJOB_INSECURE: "1"
      FEDJOB_INDEX: "2"
      SERVER_URL: http://server:9000
      CLIENT_URL: http://client-3:8003
    ports: ["127.0.0.1:8003:8003", "127.0.0.1:9193:9193"]

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    configs:
    - {source: prometheus, target: /etc/prometheus/prometheus.yml}

  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.1
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["./charts/fedjob/files/board.json:/boards/fedjob.json:ro"]
    configs:
    - {source: grafana-sources, target: /etc/grafana/provisioning/datasources/fedjob.yaml}
    - {source: grafana-boards, target: /etc/grafana/provisioning/dashboards/fedjob.yaml}

configs:
  prometheus:
    content: |
      scrape_configs:
      - job_name: fedjob
        scrape_interval: 5s
        static_configs:
        - {targets: ["client-1:9191"], labels: {namespace: lab, job_name: lab, role: client, index: "0"}}
        - {targets: ["client-2:9192"], labels: {namespace: lab, job_name: lab, role: client, index: "1"}}
        - {targets: ["client-3:9193"], labels: {namespace: lab, job_name: lab, role: client, index: "2"}}
  grafana-sources:
    content: |
      apiVersion: 1
      datasources:
      - {name: Prometheus, type: prometheus, url: "http://prometheus:9090", isDefault: true}
  grafana-boards:
    content: |
      apiVersion: 1
      providers:
      - {name: fedjob, type: file, options: {path: /boards}}

volumes:
  models:
