package agentd

// publicKeys are the settings whose text `slipway doctor --bundle` shows. Of a URL, it shows only the scheme and host.
var publicKeys = []string{
	"data_dir", "name", "zone", "queues", "tags", "executors", "capacity.cpu", "network.proxy", "network.no_proxy", "network.ca_file",
	"reclaim", "docker_host", "runtime_dir", "service_subnets", "gossip.listen", "gossip.advertise",
	"proxy.listen", "proxy.advertise", "proxy.trusted_proxies", "proxy.trusted_headers", "proxy.allow_external",
	"log_level", "log_format", "notice.file", "notice.ec2", "notice.ec2_url", "otlp.endpoint", "seeds", "coordinators",
}
