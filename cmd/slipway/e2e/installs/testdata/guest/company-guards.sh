# After company.sh: the password and the proxy reach only what may have them, and doctor uses the services' settings.
source "$(dirname "$0")/company-lib.sh"
get='curl -fsS --max-time 60 https://www.corp.test/hello'
source=(--repo https://git.corp.test/app.git --sha "$(git -C $site/app rev-parse HEAD)")

HTTPS_PROXY=http://127.0.0.1:9 prints '^S3 +ok' slipway doctor --coordinator /etc/slipway/coordinator.yaml
HTTPS_PROXY=http://127.0.0.1:9 prints '^S3 +ok' slipway doctor
slipway repo link https://git.corp.test/app.git

# This image has roots of its own behind a link, as Fedora's has, and a user who is not root.
mkdir -p etc/pki/tls/certs
cp /var/lib/slipway/coordinator/ca.pem etc/pki/roots.pem
ln -s ../../roots.pem etc/pki/tls/certs/ca-bundle.crt
tar -c etc -C $site/box . | docker import -c 'USER 1000' - company/roots:1
cat >workflow.yaml <<END
timeout: 5m
checkout: false
steps:
  - id: roots
    image: company/roots:1
    services: [{ id: web, image: "$box", command: [sh, -ec, "$get >/index.html; httpd -f"], ready: { tcp: 80 } }]
    run: |
      test \$(grep -c BEGIN \$SSL_CERT_FILE) = 2
      $get --cacert /etc/pki/tls/certs/ca-bundle.crt
      curl -fsS http://web/
      curl -sS \$AWS_ENDPOINT_URL_S3 | grep '<Error>'
  - { id: offline, image: "$box", network: none, run: 'test -z "\$HTTPS_PROXY" && ! curl -x $proxy http://www.corp.test' }
  - { id: nested, image: "company/tools:1", docker: private, run: "docker run --rm $box $get" }
  - { id: image, build: ., checkout: {} }
END
passes -f workflow.yaml "${source[@]}"

# The built image has neither the CA nor the password.
built=$(grep -o 'registry.slipway.internal/default/image@sha256:[0-9a-f]*' $site/run.log | tail -n 1)
workflow "image: '$built'" <<<'grep hello /fetched'
passes -f workflow.yaml
id=$(docker images --format '{{.Repository}} {{.ID}}' | awk '/default.image/ { print $2 }')
docker save "$id" >image.tar
prints '^0$' grep -acF -e $password -e "$(sed -n 2p $site/ca.pem)" image.tar
prints '^0$' grep -c SSL_CERT <(docker inspect -f '{{.Config.Env}}' "$id")

# A job's container reaches its service without the proxy.
cp -r $site/app jobs
cat >jobs/.github/workflows/ci.yml <<END
on: workflow_dispatch
jobs:
  test:
    runs-on: ubuntu-latest
    container: $box
    services: { web: { image: "$box", command: "sh -ec '$get >/index.html; httpd -f'" } }
    steps:
      - run: $get && curl -fsS --retry 8 --retry-connrefused http://web/
END
(cd jobs && passes ci --local)

slipway tenant create shop --restricted
cat >workflow.yaml <<END
timeout: 5m
steps:
  - id: restricted
    image: company/tools:1
    docker: private
    checkout: { lfs: true }
    run: |
      grep large-content large
      env
      cat \$DOCKER_CONFIG/config.json .git/config
      docker info | grep 'HTTPS Proxy: http://$proxy'
      ($get 2>&1 || true) | grep 407
END
passes --tenant shop -f workflow.yaml "${source[@]}"
grep "HTTPS_PROXY=http://$proxy" $site/run.log

slipway env create dev --tier development
# deploy NAME KEYS deploys a service, and inside NAME SCRIPT runs a script in it.
deploy() {
	echo "{service: $1, deploy: {port: 80, command: [sh, -c, 'env; exec httpd -f'], stop: {grace: 1s}}, $2}" | slipway deploy dev -f - --image $box --wait
}
inside() { slipway service exec dev -s "$1" -- sh -ec "$2" </dev/null; }
deploy open 'peers: [{ name: www, url: "https://www.corp.test" }]'
inside open "$get; curl -fsS http://www/hello"
prints 'HTTPS_PROXY=.*\*\*\*' slipway service logs dev -s open
deploy fenced 'egress: [192.0.2.0/24]'
inside fenced "test -z \"\$HTTPS_PROXY\"; ! $get -x $HTTPS_PROXY --connect-timeout 2"
eventually prints "blocked a connection.*fenced.*$proxy" journalctl -n 20 -u slipway-agent
deploy listed "egress: ['$proxy']"
inside listed "$get -x $HTTPS_PROXY"

# A new password reaches the helpers that outlive the agent: the gateway, the service proxy and a running engine.
sed -i "s/$password/second-password/" $site/proxy.conf /var/lib/slipway/agent/agent.yaml /etc/slipway/coordinator.yaml
systemctl restart company-proxy slipway-coordinator slipway-agent
eventually inside open 'curl -fsS http://www/hello'
workflow 'image: "company/tools:1", docker: private' <<END
docker pull $box
curl -fsS --max-time 60 --aws-sigv4 aws:amz:\$AWS_REGION:s3 -u \$AWS_ACCESS_KEY_ID:\$AWS_SECRET_ACCESS_KEY -H x-amz-content-sha256:UNSIGNED-PAYLOAD \\
	-X PUT -d note \$AWS_ENDPOINT_URL_S3/\$(echo \${LOG_PATH#s3://}/note | tr -s /)
END
passes -f workflow.yaml
