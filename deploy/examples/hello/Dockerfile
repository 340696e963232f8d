# The binary is static, so the image needs no base. The workflow builds out/hello first.
FROM scratch
COPY out/hello /hello
USER 65534:65534
EXPOSE 8080
CMD ["/hello", "-listen", ":8080"]
