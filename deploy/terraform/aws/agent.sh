#!/bin/bash
# First start of an agent's host. Nobody looks at what fails here, so all that may fail
# for a while is tried until it works.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive AWS_DEFAULT_REGION=${region}

until apt-get update -q && apt-get install -y -q amazon-ecr-credential-helper awscli curl docker.io iproute2 iptables; do sleep 10; done
until aws s3 cp "s3://${bucket}/${package}" /tmp/slipway.deb; do sleep 10; done
until apt-get install -y -q /tmp/slipway.deb; do sleep 10; done

mkdir -p /root/.docker
echo '${docker}' >/root/.docker/config.json

${retire}
imds=http://169.254.169.254/latest
session=$(curl -sf -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' $imds/api/token)
zone=$(curl -sf -H "X-aws-ec2-metadata-token: $session" $imds/meta-data/placement/availability-zone)

# The token comes after the coordinators, whose cluster makes it, and is replaced when it
# ends: each try takes the one of now. Any coordinator may be away.
join() {
  SLIPWAY_JOIN_TOKEN=$(aws ssm get-parameter --with-decryption --name "${parameter}" --query Parameter.Value --output text) || return
  export SLIPWAY_JOIN_TOKEN
  for address in ${addresses}; do
    slipway agent join "$address" --zone "$zone" && return
  done
  return 1
}
until join; do sleep 10; done
unset SLIPWAY_JOIN_TOKEN
# The ports that the security group lets through.
echo 'gossip: { listen: "0.0.0.0:7072" }' >>/var/lib/slipway/agent/agent.yaml
echo 'proxy: { http_port: 7080, https_port: 7443, mesh_port: 7075, ${trusted} }' >>/var/lib/slipway/agent/agent.yaml
systemctl enable --now slipway-agent
