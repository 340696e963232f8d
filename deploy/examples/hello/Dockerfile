# `slipway up` compiles the service here. The workflow passes BINARY=artifact, and packages the binary of its first step.
ARG BINARY=source

FROM golang:1.27 AS source
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/root/.cache CGO_ENABLED=0 go build -o /hello .

FROM scratch AS artifact
COPY out/hello /hello

FROM $BINARY AS binary

FROM scratch
COPY --from=binary /hello /hello
USER 65534:65534
EXPOSE 8080
CMD ["/hello"]
