package coordinatord

// publicKeys are the settings whose text `slipway doctor --bundle` shows. Of a URL, it shows only the scheme and host.
var publicKeys = []string{
	"data_dir", "zone", "listen", "api_advertise", "public_url", "id_token_issuer", "node_listen", "node_advertise",
	"gossip_listen", "gossip_advertise", "seeds", "cluster_id", "secret_file", "secrets_key_file", "registry", "debug_listen",
	"log_level", "log_format", "tls.cert_file", "tls.key_file",
	"store.endpoint", "store.region", "store.bucket", "store.prefix", "store.path_style", "store.bucket_role", "store.stack_role", "store.agent_role",
	"notify.allow_networks", "network.proxy", "network.no_proxy", "network.ca_file", "otlp.endpoint", "trusted_proxies",
}
