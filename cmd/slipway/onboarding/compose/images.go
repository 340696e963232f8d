package compose

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// knownImage is what a common image declares, which the conversion cannot ask its registry.
type knownImage struct {
	port int
	// data is where a data store keeps its files. A data store is never public.
	data string
}

var knownImages = map[string]knownImage{
	"postgres":           {5432, postgresData},
	"postgis":            {5432, postgresData},
	"pgvector":           {5432, postgresData},
	"timescaledb":        {5432, postgresData},
	"mysql":              {3306, "/var/lib/mysql"},
	"mariadb":            {3306, "/var/lib/mysql"},
	"mongo":              {27017, "/data/db"},
	"redis":              {6379, "/data"},
	"redismod":           {6379, "/data"},
	"redis-stack-server": {6379, "/data"},
	"valkey":             {6379, "/data"},
	"azure-sql-edge":     {1433, "/var/opt/mssql"},
	"mssql/server":       {1433, "/var/opt/mssql"},
	"elasticsearch":      {9200, "/usr/share/elasticsearch/data"},
	"opensearch":         {9200, "/usr/share/opensearch/data"},
	"rabbitmq":           {5672, "/var/lib/rabbitmq"},
	"qdrant":             {6333, "/qdrant/storage"},
	"meilisearch":        {7700, "/meili_data"},
	"clickhouse-server":  {8123, "/var/lib/clickhouse"},
	"couchdb":            {5984, "/opt/couchdb/data"},
	"cassandra":          {9042, "/var/lib/cassandra"},
	"neo4j":              {7687, "/data"},
	"memcached":          {port: 11211},
	"nats":               {port: 4222},
	"logstash":           {port: 9600},
	"nginx":              {port: 80},
	"httpd":              {port: 80},
	"prometheus":         {port: 9090},
	"grafana":            {port: 3000},
}

// scratchDirs are the VOLUMEs of known images beside their data. PostgreSQL declares the parent of its data from version 18.
var scratchDirs = map[string][]string{
	"postgres":    {path.Dir(postgresData)},
	"postgis":     {path.Dir(postgresData)},
	"pgvector":    {path.Dir(postgresData)},
	"timescaledb": {path.Dir(postgresData)},
	"mongo":       {"/data/configdb"},
	"neo4j":       {"/logs"},
}

// databaseBrowsers learn the address of a database from their user.
var databaseBrowsers = []string{"adminer", "pgadmin4", "pgweb", "metabase", "redisinsight"}

// developmentTool matches the images that commonly run beside an application on a developer's machine.
var developmentTool = regexp.MustCompile(`^bitnami|postgres|mysql|redis|mongo|kafka|zookeeper|emulator|otel|opentelemetry|` +
	`^(mail(hog|pit|dev|catcher)|smtp4dev|inbucket|minio|mc|localstack|azurite|dynamodb-local|s3mock|keycloak|dex|wiremock|jaeger|all-in-one|` +
	`zipkin|kibana|loki|tempo|phpmyadmin|redpanda|cockroach|influxdb|etcd|consul|vault|solr|typesense|ollama|mercure|standalone-\w+|busybox|alpine)$`)

// isDependency reports whether an image is a well-known part of other applications.
func isDependency(image string) bool {
	name := imageName(image)
	return knownImages[name].port != 0 || slices.Contains(databaseBrowsers, name) || developmentTool.MatchString(name)
}

const postgresData = "/var/lib/postgresql/data"

// imageName returns the last part of an image's repository, or the last two where that alone would mislead.
func imageName(image string) string {
	image, _, _ = strings.Cut(image, "@")
	name, _, _ := strings.Cut(path.Base(image), ":")
	if owner := path.Base(path.Dir(image)); owner == "mssql" || strings.HasPrefix(owner, "bitnami") {
		return owner + "/" + name
	}
	return name
}

var (
	// tcpPorts are the usual ports of other protocols than HTTP.
	tcpPorts = []int{22, 25, 53, 443, 587, 1025, 1433, 1521, 1883, 2181, 3306, 4222, 5432, 5672, 6379, 8443, 9042, 9092, 11211, 25565, 27017, 50051}
	// sidePorts are those of SSH, TLS, debuggers and live reloading.
	sidePorts = []int{22, 443, 2345, 5005, 5678, 8443, 9229, 9230, 24678, 35729}
	webPorts  = []int{80, 3000, 4000, 4200, 5000, 8000, 8080}
)
