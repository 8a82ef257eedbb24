# Everybody needs a name and a password of TRAEFIK_USERS (`htpasswd -nB ann`): without it nothing is shown.
# What acts on a cluster or is signed by others (/discord, /slack, /github) has no way through here.
http:
  routers:
    grafana:
      rule: 'Host(`{{ env "DOMAIN" }}`)'
      priority: 1
      middlewares: [people]
      service: grafana
    console:
      rule: 'Host(`{{ env "DOMAIN" }}`) && Method(`GET`) && (Path(`/metrics`) || Path(`/health`) || Path(`/ready`))'
      priority: 10
      middlewares: [people]
      service: console

  middlewares:
    people:
      basicAuth:
        users: ['{{ env "TRAEFIK_USERS" }}']
        removeHeader: true

  services:
    grafana:
      loadBalancer:
        servers: [{ url: "http://grafana:3000" }]
    console:
      loadBalancer:
        servers: [{ url: "http://host.docker.internal:9108" }]
