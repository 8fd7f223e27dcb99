# For `docker stack deploy`. Without virtual IPs and the routing mesh it also runs on kernels that lack IPVS.
services:
  web:
    image: ${IMAGE}
    ports: [{ published: 8088, target: 8000, mode: host }]
    deploy: { endpoint_mode: dnsrr }
  db:
    deploy: { endpoint_mode: dnsrr }
  cache:
    deploy: { endpoint_mode: dnsrr }
