# The installers set up a fleet behind a proxy and a private CA, where checkouts, steps, builds, jobs and the client work.
source "$(dirname "$0")/company-lib.sh"

if [[ -e /etc/slipway/coordinator.yaml ]]; then
	systemctl stop slipway-agent slipway-coordinator
	systemctl kill --signal KILL slipway-agent || true # its helpers outlive it
	docker ps -aq | xargs -r docker rm -f
	mv /var/lib/slipway "/var/lib/slipway.$unique"
	rm -rf /etc/slipway/coordinator.* /root/.config/slipway
fi

mkdir -p $site/app /etc/netns/company
cd $site
install /root/git-lfs /usr/local/bin/
echo 127.0.0.1 {www,git,s3,registry}.corp.test >/etc/netns/company/hosts
echo 'options timeout:1 attempts:1' >>/etc/resolv.conf # there is no DNS server, and Docker looks up each registry
ip netns add company
ip link add company type veth peer name eth0 netns company
ip address add 192.0.2.5/30 dev company
ip link set company up
ip -n company -batch - <<<$'address add 192.0.2.6/30 dev eth0\nlink set eth0 up\nlink set lo up'
printf 'Port 3128\nTimeout 600\nBasicAuth fleet %s\n' $password >proxy.conf
echo "{version: 0.1, http: {addr: '127.0.0.1:5000', relativeurls: true}, storage: {filesystem: {rootdirectory: $site/images}}}" >registry.yaml
echo hello >hello
keys=(AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret)
serve() { systemd-run --quiet --same-dir --unit "company-$1" ip netns exec company "${@:2}"; }
serve proxy /root/tinyproxy -d -c proxy.conf
serve web /root/company
serve registry /root/docker-registry serve registry.yaml
serve bucket env "${keys[@]}" slipway s3dev --data s3 --listen 127.0.0.1:9000
eventually curl -fsS --cacert ca.pem https://registry.corp.test/v2/
eventually prints '<Error>' curl -sS --cacert ca.pem https://s3.corp.test/

# The proxy cannot reach the coordinator, and the agent's shell does not exempt it. The CA's file does not stay.
cp ca.pem /tmp/ca.pem
env "${keys[@]}" SSL_CERT_FILE=/tmp/ca.pem slipway coordinator install --bucket https://s3.corp.test/slipway -o json >installed.json
NO_PROXY='' SSL_CERT_FILE=/tmp/ca.pem sh -c "$(jq -er .agent.line installed.json)"
rm /tmp/ca.pem
cat /var/lib/slipway/coordinator/ca.pem ca.pem >both.pem
slipway context add company --url https://127.0.0.1:7070 --token-file /var/lib/slipway/coordinator/token --ca-file both.pem
slipway context use company

# The registry's image has BusyBox and curl. The local one also has git and Node.js.
mkdir -p box/{bin,curl}
cp /usr/bin/curl $(ldd /usr/bin/curl | grep -o '/[^ ]*') box/curl
printf '#!/bin/sh\nexec /curl/ld-*.so* --library-path /curl /curl/curl "$@"\n' >box/bin/curl
chmod +x box/bin/curl
docker create --name tools slipway-test/actions:latest true
docker cp box/. tools:/
docker commit tools company/tools:1
docker rm tools
cp /bin/busybox box/bin
for applet in sh cat chown env grep httpd id mkdir sleep tail; do ln -s busybox box/bin/$applet; done
tar -C box -c . | docker import - $box
docker push $box
docker rmi $box

cd app
git init -q -b main
git lfs install --local
git lfs track large
echo large-content >large
cat >get.js <<'END'
const proxy = new URL(process.env.HTTPS_PROXY);
const headers = { "Proxy-Authorization": "Basic " + btoa(proxy.username + ":" + proxy.password) };
require("http").request({ host: proxy.hostname, port: proxy.port, method: "CONNECT", path: "www.corp.test:443", headers })
  .on("connect", (_, socket) => require("tls").connect({ socket, servername: "www.corp.test" }, () => {
    console.log("verified");
    process.exit();
  })).end();
END
get='curl -fsS https://www.corp.test/hello'
printf 'FROM %s\nRUN %s >/fetched\n' $box "$get" >Dockerfile
cat >workflow.yaml <<END
timeout: 20m
steps:
  - id: tools
    image: company/tools:1
    checkout: { lfs: true }
    artifacts: [{ paths: [fetched] }]
    run: |
      grep large-content large
      echo \$HTTPS_PROXY
      $get >fetched
      git ls-remote --exit-code https://git.corp.test/app.git main
      test "\$(node get.js)" = verified
  - { id: pulled, image: "$box", checkout: false, run: "$get" }
  - { id: image, build: . }
END
mkdir -p .github/workflows
cat >.github/workflows/ci.yml <<END
on: workflow_dispatch
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - run: $get
      - { uses: "docker://$box", with: { args: "$get" } }
END
git add .
git commit -q -m 'Add a project'
git clone -q --bare . ../app.git

passes -f workflow.yaml --repo https://git.corp.test/app.git --sha "$(git rev-parse HEAD)"
prints '^hello$' slipway artifact get latest/tools fetched --to -
slipway actions runner set 'ubuntu-*' --image company/tools:1
passes ci --local
