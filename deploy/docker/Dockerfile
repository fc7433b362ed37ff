# One node of Starling. Build from the root of the repository:
#   docker build -f deploy/docker/Dockerfile -t starling .
FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --profile dist --locked --bin starling --features s3

FROM debian:bookworm-slim
RUN useradd --system --uid 10001 --home-dir /var/lib/starling --create-home starling
COPY --from=build /source/target/dist/starling /usr/bin/starling
USER starling
WORKDIR /var/lib/starling
VOLUME /var/lib/starling
EXPOSE 7001 8001 9001
ENV STARLING_DATA_DIRECTORY=/var/lib/starling/data
# Checks this node only. The endpoint needs no password.
HEALTHCHECK --interval=10s --timeout=5s --start-period=20s CMD ["bash", "-c", \
  "exec 3<>/dev/tcp/127.0.0.1/8001 && printf 'GET /health/live HTTP/1.0\\r\\n\\r\\n' >&3 && grep -q ' 200 ' <&3"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["starling"]
CMD ["serve"]
