# One node of Starling. scripts/build-release prepares the context and builds this.
FROM scratch
COPY root /
COPY --chown=65532:65532 data /var/lib/starling
LABEL org.opencontainers.image.title=Starling org.opencontainers.image.licenses="Apache-2.0 OR MIT"
ENV PATH=/usr/bin
USER 65532:65532
WORKDIR /var/lib/starling
VOLUME /var/lib/starling
EXPOSE 7001 8001 9001 11001 12001
ENTRYPOINT ["/usr/bin/starling"]
CMD ["serve", "--config", "/etc/starling/starling.toml"]
