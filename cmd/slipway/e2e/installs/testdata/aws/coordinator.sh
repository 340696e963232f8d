# The coordinator starts, creates the pools and their join tokens, and replaces a token only when it must.
source /root/aws/lib.sh

boot coordinator --setenv AWS_EC2_METADATA_SERVICE_ENDPOINT=http://127.0.0.1:8169/
for unit in amazon-ssm-agent slipway-{publish-load,join-tokens,backup}.timer; do systemctl is-active $unit; done
mountpoint /var/lib/slipway
# The checks start the services themselves, because the AWS CLI is slow under emulation.
systemctl disable --now slipway-{publish-load,join-tokens,backup}.timer

# The tenant of the pool builds is missing, which must not affect the other pools.
systemctl start slipway-join-tokens && exit 1
parameter "$path/admin-token" >/root/token
export SLIPWAY_TOKEN=$(</root/token)
tokens() { slipway agent token ls -o json | jq -r '[.join_tokens[].note | sub(".*/"; "")] | sort | join(" ")'; }
prints '^agent-token:1 beta:1 prod:1$' tokens

slipway tenant create shop --grant host_access
slipway agent token revoke "$(slipway agent token ls -o json | jq -r '.join_tokens[] | select(.pool == "prod").id')"
systemctl start slipway-join-tokens
prints '^agent-token:1 beta:1 builds:1 prod:2$' tokens
prints '^shop$' jq -r '.pools[] | select(.name == "builds").tenant' <(slipway pool ls -o json)
