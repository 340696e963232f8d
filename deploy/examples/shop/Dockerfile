FROM golang:1.27 AS source
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/root/.cache --mount=type=cache,target=/go/pkg CGO_ENABLED=0 go build -o /shop .

FROM scratch
COPY --from=source /shop /shop
USER 65534:65534
ENTRYPOINT ["/shop"]
