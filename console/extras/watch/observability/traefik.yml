# In front of what only looks: Grafana, and the figures of `chaos-console watch`. Certificates come from Let's Encrypt by
# themselves for the name in DOMAIN, once ports 80 and 443 are reached from the internet.
entryPoints:
  web:
    address: ":80"
    http:
      redirections:
        entryPoint: { to: websecure, scheme: https }
  websecure:
    address: ":443"
    http:
      tls: { certResolver: letsencrypt }
    transport:
      respondingTimeouts: { readTimeout: 10s, idleTimeout: 30s }

certificatesResolvers:
  letsencrypt:
    acme:
      storage: /acme/acme.json
      httpChallenge: { entryPoint: web }

providers:
  file: { directory: /etc/traefik/routes }

ping: { entryPoint: web }
