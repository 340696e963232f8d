# A private engine runs containers, keeps its limits through a daemon-reload, and pushes the right files.
source "$(dirname "$0")/lib.sh"

workflow "$private, resources: { memory: 128Mi, pids: 100 }" <<END
$import_box
docker network create app
docker run -d --name web --network app -p 8080:80 box httpd -f -h /bin
$pause
wget -qO- http://localhost:8080/busybox | cmp - /bin/busybox
docker run --rm --network app -v "\$PWD:/work" box sh -ec "
	busybox wget -qO /work/fetched http://web/busybox
	busybox wget -O- \$AWS_ENDPOINT_URL_S3 2>&1 | busybox grep HTTP/1.1
	$eat_memory || echo \\\$? >/work/code"
cmp fetched /bin/busybox
grep 137 code
! docker run --rm box sh -c '$eat_processes' 2>error
grep "can't fork" error

mkdir context
cd context
echo old >a
echo new >b
touch -r a b
printf 'FROM box\nCOPY a /file\nCOPY b /file\nRUN cat /file >/copy\n' >Dockerfile
DOCKER_BUILDKIT=1 docker build -t \$SLIPWAY_REGISTRY/private:$unique .
docker push \$SLIPWAY_REGISTRY/private:$unique
echo "FROM \$SLIPWAY_REGISTRY/private:$unique" | DOCKER_BUILDKIT=1 docker build --pull -
END
run=$(slipway run -f workflow.yaml -o name)
eventually paused
systemctl daemon-reload
prints '^Delegate=yes' systemctl show -p Delegate 'slipway-*.scope'
# These hold even for a container that leaves its step's group.
prints "^$(((128 + 384) << 20))$" cat /sys/fs/cgroup/slipway.slice/*/memory.max
prints "^$((100 + 256))$" cat /sys/fs/cgroup/slipway.slice/*/pids.max
resume
passes_once "$run"

docker --config . login -u slipway --password-stdin 127.0.0.1:7070 </root/token
prints '^new new$' docker --config . run --rm --network none "127.0.0.1:7070/shop/private:$unique" sh -c 'echo $(cat /file /copy)'
