#!/bin/bash
# First start of an agent's host. No operator watches it, so each call that can fail for a
# while is repeated until it succeeds.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive AWS_DEFAULT_REGION=${region}

${ssm}
${disk}
mkdir -p /etc/docker
if [ ${length(mirrors)} != 0 ] || ! [ -s /etc/docker/daemon.json ]; then
  echo '${jsonencode({ registry-mirrors = mirrors })}' >/etc/docker/daemon.json
fi

# A prepared image already has some or all of these. Each entry is PROGRAM:PACKAGE.
missing=
for entry in aws:awscli curl:curl docker:docker-cli dockerd:docker.io docker-credential-ecr-login:amazon-ecr-credential-helper git:git ip:iproute2 iptables:iptables; do
  command -v "$${entry%:*}" >/dev/null || missing+=" $${entry#*:}"
done
if [ -n "$missing" ]; then
  until apt-get update -q && apt-get install -y -q $missing; do sleep 10; done
fi
# The engine of a prepared image has started without the mirrors.
systemctl start docker
systemctl reload docker

# The package and the join token are in the cluster's account and region.
mkdir -p /root/.aws
cat >/root/.aws/config <<CONFIG
[profile cluster]
%{ if join_role != "" ~}
role_arn = ${join_role}
credential_source = Ec2InstanceMetadata
%{ endif ~}
CONFIG
cluster_aws() { HOME=/root aws --profile cluster --region ${cluster_region} "$@"; }

until cluster_aws s3 cp "s3://${bucket}/${package}" /tmp/slipway.deb; do sleep 10; done
until apt-get install -y -q --allow-downgrades /tmp/slipway.deb; do
  sleep 10
  apt-get update -q || true # a prepared image can have outdated lists
done
rm /tmp/slipway.deb

mkdir -p /root/.docker
echo '${docker}' >/root/.docker/config.json

imds=http://169.254.169.254/latest
metadata() {
  session=$(curl -sf -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $imds/api/token) || return
  curl -sf -H "X-aws-ec2-metadata-token: $session" "$imds/meta-data/$1"
}
until zone=$(metadata placement/availability-zone); do sleep 2; done
until instance=$(metadata instance-id); do sleep 2; done

# The leader creates the token once the cluster is up, and replaces it before it expires, so each
# attempt reads it again. Any coordinator may be unavailable.
join() {
  SLIPWAY_JOIN_TOKEN=$(cluster_aws ssm get-parameter --with-decryption --name "${parameter}" --query Parameter.Value --output text) || return
  export SLIPWAY_JOIN_TOKEN
  for address in ${addresses}; do
    slipway agent join "$address" --zone "$zone" ${join_flags} && return
  done
  return 1
}
# The disk of a replaced service host already has the agent's identity.
data=/var/lib/slipway/agent
until [ -s $data/kit.json ] || join; do sleep 10; done
unset SLIPWAY_JOIN_TOKEN

sed -i -E '/^(gossip|proxy|temporary):/d' $data/agent.yaml
# The ports are those that the security group admits.
cat >>$data/agent.yaml <<YAML
gossip: { listen: "0.0.0.0:7072" }
%{ if length(balancer_cidrs) > 0 ~}
proxy: { http_port: 7080, https_port: 7443, mesh_port: 7075, trusted_proxies: [${join(", ", balancer_cidrs)}], trusted_headers: [X-Forwarded-For, X-Forwarded-Proto, X-Forwarded-Port] }
%{ else ~}
proxy: { http_port: 7080, https_port: 7443, mesh_port: 7075 }
%{ endif ~}
%{ if temporary ~}
temporary: true
%{ endif ~}
YAML
systemctl enable --now slipway-agent
%{ if temporary ~}

${retire}
%{ endif ~}
