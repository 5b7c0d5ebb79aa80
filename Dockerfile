# docker build -t firemq .                              the minimal image
# docker build -t firemq:rabbitmq --target rabbitmq .   the replacement for rabbitmq:4-management

FROM --platform=$BUILDPLATFORM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
RUN CGO_ENABLED=0 GOARCH="$TARGETARCH" go build -trimpath -ldflags='-s -w' -o firemq ./cmd/firemq
RUN sh deploy/docker/rootfs.sh firemq /out

FROM debian:13-slim AS rabbitmq
COPY --from=build /out/common/ /
COPY --from=build /out/rabbitmq/ /
RUN groupadd --system --gid 999 rabbitmq && useradd --system --uid 999 --gid 999 --home-dir /var/lib/rabbitmq rabbitmq
# As in RabbitMQ's image, any user ID can write these directories. COPY would not keep their modes.
RUN set -- /var/lib/rabbitmq /var/lib/rabbitmq/mnesia /etc/rabbitmq /etc/rabbitmq/conf.d /var/log/rabbitmq /tmp/rabbitmq-ssl && mkdir -p "$@" && chown -R 999:999 "$@" && chmod 1777 "$@"
# The variable "container" enables the warning about a data directory without a volume.
ENV HOME=/var/lib/rabbitmq FIREMQ_RABBITMQ_HOME=/var/lib/rabbitmq FIREMQ_EXTENSIONS=false container=oci
VOLUME /var/lib/rabbitmq
EXPOSE 5671 5672 5673 15671 15672 15691 15692
HEALTHCHECK --interval=10s --start-period=5m CMD ["rabbitmq-diagnostics", "-q", "ping"]
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["rabbitmq-server"]

FROM scratch AS firemq
COPY --from=build /out/common/ /
COPY --from=build --chown=65532:65532 /out/empty/ /data/
# Clients arrive through the container network, so guest is not restricted to loopback.
ENV PATH=/usr/local/bin FIREMQ_DATA=/data FIREMQ_LOOPBACK_USERS="" container=oci
USER 65532:65532
VOLUME /data
EXPOSE 5672 5673 15672
HEALTHCHECK --interval=10s --start-period=5m CMD ["firemq", "health"]
ENTRYPOINT ["firemq"]
