# The helper image for network and disk faults. The helper joins the target's network namespace, applies one fault, and
# reverts it on request or when its time is up. The image is built on the engine that uses it: `make nettools`.
FROM alpine:3.20@sha256:d9e853e87e55526f6b2917df91a2115c36dd7c696a35be12163d44e6e2a4b6bc
RUN apk add --no-cache iproute2-tc iptables python3 strace
COPY chx chx-delay /usr/local/bin/
RUN chmod 0755 /usr/local/bin/chx /usr/local/bin/chx-delay
ENTRYPOINT ["/usr/local/bin/chx"]
