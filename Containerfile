# The image of `make image`, for Docker and Podman:  docker build -f Containerfile -t oxbow:0.6.0-dev .
ARG BASE=docker.io/library/debian:bookworm-slim

FROM $BASE AS build
WORKDIR /oxbow
COPY --from=docker.io/mambaorg/micromamba:2 /bin/micromamba /usr/local/bin/
COPY scripts/deps scripts/progress scripts/install-gcc scripts/
RUN scripts/deps build csi console && scripts/install-gcc /usr/local
COPY . .
RUN OXBOW_CONSOLE=required scripts/build shipped cmd/oxbowd cmd/oxbow cmd/oxbow-csi && deploy/image/install build/shipped/cmd /programs

FROM $BASE
COPY deploy/image/packages /tmp/
RUN apt-get update && \
    awk -v arch="$(dpkg --print-architecture)" '/^[a-z]/ && (NF == 1 || $2 == arch) { print $1 }' /tmp/packages | \
    DEBIAN_FRONTEND=noninteractive xargs apt-get install -y --no-install-recommends && \
    rm -rf /tmp/packages /var/lib/apt/lists/*
COPY --from=build /programs /
ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin
LABEL org.opencontainers.image.title=Oxbow org.opencontainers.image.licenses=Apache-2.0
CMD ["oxbowd"]
