package tidy

// arrows says which packages of this module a package may import. Arrows only go down: a package
// stands below those that import it.
var arrows = map[string][]string{
	// Bytes and values, without state.
	"pool":                {},
	"frames/table":        {},
	"frames/amqp":         {"frames/table"},
	"frames/amqp/text":    {"frames/amqp", "frames/table"},
	"frames/amqp/gen":     {},
	"frames/fmq1":         {"frames/table"},
	"internal/prefetch":   {},
	"internal/vfs":        {},
	"internal/leak":       {"pool"},
	"internal/tidy":       {},
	"internal/misspelt":   {},
	"internal/ports":      {},
	"internal/procs":      {},
	"internal/urgency":    {},
	"internal/monotonic":  {},
	"internal/pemfile":    {},
	"internal/secretfile": {},
	"internal/tlsnames":   {},
	"internal/testca":     {},
	"internal/dataformat": {},
	"internal/acl":        {},
	"internal/phash2":     {},
	"internal/pins":       {},

	// RabbitMQ's command lines.
	"cmd/firemq/internal/rabbitmqctl":   {"cmd/firemq/internal/console", "internal/cluster/status", "internal/jsonobject", "broker/auth", "internal/apiclient", "internal/listeners", "internal/misspelt", "internal/plugins", "mgmt/api", "server", "cmd/firemq/internal/nodefiles"},
	"cmd/firemq/internal/rabbitmqadmin": {"cmd/firemq/internal/console", "internal/apiclient", "internal/pemfile", "internal/transport", "mgmt/api"},
	"cmd/firemq/internal/messagefile":   {"frames/fmq1", "frames/table", "internal/misspelt"},
	"cmd/firemq/internal/nodefiles":     {"server"},

	"internal/adminsock":         {},
	"internal/apiclient":         {"internal/adminsock"},
	"internal/plugins":           {"internal/listeners"},
	"internal/listeners":         {},
	"server/internal/kafkarelay": {"internal/cluster", "internal/forwarded", "internal/frames/kafka", "loop", "session/kafka"},
	"server/internal/rabbitconf": {"internal/cluster", "internal/listeners", "internal/linkdef", "frames/amqp", "internal/misspelt", "internal/plugins", "broker", "broker/auth", "broker/pattern", "broker/policy", "frames/table", "internal/secretfile", "internal/tlsnames"},

	"server/internal/oauth":       {"broker/auth", "internal/pemfile"},
	"server/internal/proxied":     {"internal/forwarded"},
	"server/internal/authbackend": {"broker/auth"},
	"server/internal/httpauth":    {"broker/auth"},
	"server/internal/ldapauth":    {"broker/auth", "broker/pattern", "server/internal/rabbitconf"}, // queries are Erlang terms

	"internal/procgroup": {},

	// What clients and the broker have in common of transports.
	"internal/admission": {"internal/procs"},
	"internal/forwarded": {"internal/admission"},
	"internal/websocket": {},
	"internal/transport": {"internal/websocket", "internal/pemfile"},

	// The broker: decides, without sockets or wire frames.
	"broker/message":                {"frames/table", "internal/prefetch", "pool"},
	"broker/queue":                  {"broker/message", "broker/internal/inventory"},
	"broker/pattern":                {},
	"internal/dedup":                {"frames/table"},
	"broker/policy":                 {"internal/dedup", "broker/pattern", "broker/queue", "frames/table"},
	"broker/auth":                   {"broker/pattern", "internal/forwarded"},
	"internal/jsonobject":           {"frames/table"},
	"broker/definitions":            {"internal/acl", "internal/dataformat", "internal/linkdef", "broker", "internal/jsonobject", "mgmt/api", "broker/auth", "broker/policy", "broker/queue", "frames/table", "internal/vfs", "route"},
	"route":                         {"internal/dedup", "frames/table", "internal/phash2", "internal/prefetch"},
	"journal":                       {"internal/pins", "internal/monotonic", "internal/vfs", "pool", "internal/prefetch", "internal/procs"},
	"internal/flow":                 {"internal/procs"},
	"broker/dedup":                  {"frames/table", "internal/dedup"},
	"broker/internal/uvarint":       {},
	"broker/internal/headers":       {"broker/message", "broker/policy", "frames/table"},
	"internal/frames/chunk":         {"pool"},
	"internal/frames/amqp10":        {"broker/message", "frames/table"},
	"internal/frames/amqp10/filter": {"internal/frames/amqp10"},
	"internal/frames/kafka":         {"internal/frames/chunk", "pool"},
	"broker/internal/stream":        {"internal/offload", "internal/pins", "internal/dataformat", "broker/internal/uvarint", "internal/frames/chunk", "internal/frames/kafka", "internal/vfs", "pool"},
	"broker/internal/readahead":     {"broker/message"},
	"broker/internal/reclaim":       {"journal"},
	"internal/iopace":               {},
	"broker/internal/store":         {"internal/dataformat", "broker/internal/reclaim", "internal/iopace", "internal/monotonic", "broker/internal/uvarint", "broker/internal/stream", "broker/message", "broker/queue", "internal/dedup", "internal/vfs", "journal"},

	// The broker imports journal only for types in its API; see onlyStoreUsesJournal.
	"broker/internal/transcode": {
		"broker/internal/store", "broker/internal/stream", "broker/message", "frames/table",
		"internal/frames/amqp10", "internal/frames/chunk", "internal/frames/kafka", "pool",
	},
	"broker/internal/compact": {"broker/internal/stream", "broker/internal/transcode", "broker/message", "internal/procs"},
	"broker/internal/topics":  {},
	"broker/internal/streams": {
		"broker/internal/stream", "broker/internal/transcode", "broker/message", "broker/policy", "frames/table",
		"broker/queue", "internal/dataformat", "internal/frames/kafka",
	},
	"broker/internal/base":   {"frames/table"},
	"broker/internal/guard":  {"broker/internal/base", "broker/internal/observe", "internal/acl"},
	"broker/internal/access": {"internal/acl", "broker/internal/guard", "broker/auth", "broker/internal/base"},
	"broker/internal/commit": {"broker/internal/base", "internal/procs"},
	"broker/internal/browse": {
		"broker/internal/base", "broker/internal/stream", "broker/internal/streams", "broker/internal/transcode",
		"broker/message", "broker/queue", "frames/table",
	},
	"broker/internal/observe": {"broker/internal/base", "broker/internal/headers", "broker/message", "frames/table"},
	"broker/internal/stats":   {"broker/internal/base", "broker/internal/stream", "broker/queue", "frames/table"},
	"broker/internal/catalog": {
		"internal/acl", "broker/auth", "broker/internal/topics", "broker/policy", "frames/table", "internal/dataformat", "route",
	},
	"broker/internal/unacked":    {"broker/queue"},
	"broker/internal/queuestate": {"broker/internal/store", "broker/queue"},
	"broker/internal/timers":     {},
	"broker/internal/inventory":  {},
	"broker": {
		"internal/acl", "broker/internal/guard", "broker/internal/transcode", "broker/internal/compact", "broker/internal/streams", "broker/internal/topics",
		"internal/monotonic", "internal/dataformat", "internal/urgency",
		"broker/internal/stream", "internal/frames/chunk", "internal/frames/amqp10", "internal/frames/kafka",
		"internal/flow", "broker/internal/headers", "broker/internal/readahead", "broker/internal/store",
		"broker/auth", "internal/dedup", "broker/message", "broker/policy", "broker/queue", "frames/table",
		"internal/prefetch", "internal/vfs", "journal", "pool", "route", "broker/pattern", "internal/procs",
		"broker/internal/base",
		"broker/internal/access",
		"broker/internal/commit",
		"broker/internal/browse",
		"broker/internal/inventory",
		"broker/internal/observe",
		"broker/internal/stats",
		"broker/internal/catalog",
		"broker/internal/unacked",
		"broker/internal/queuestate",
		"broker/internal/timers",
	},

	// Bytes in, broker calls, bytes out; and sockets, which know no protocol.
	"session":                           {"internal/monotonic", "pool", "internal/forwarded"},
	"session/internal/sessiontest":      {"broker", "internal/must", "internal/testuser", "internal/vfs", "journal", "pool"},
	"session/internal/driver":           {"internal/admission", "internal/flow", "internal/urgency", "broker", "broker/auth", "frames/table", "session"},
	"session/amqp":                      {"broker", "broker/auth", "broker/message", "broker/queue", "frames/amqp", "frames/table", "pool", "session", "session/internal/driver", "session/amqp10"},
	"session/amqp10":                    {"broker", "broker/auth", "broker/message", "broker/policy", "frames/table", "internal/frames/amqp10", "internal/frames/amqp10/filter", "session/internal/driver", "pool", "route", "session"},
	"session/fmq1":                      {"internal/frames/zstdstream", "internal/wirecodec", "broker/auth", "internal/monotonic", "internal/flow", "broker", "broker/message", "broker/queue", "frames/amqp", "frames/fmq1", "frames/table", "pool", "session", "session/internal/driver"},
	"session/internal/endpoint":         {"internal/forwarded", "broker", "broker/message", "frames/table", "session/internal/driver", "internal/flow", "internal/websocket", "session"},
	"session/mqtt":                      {"internal/monotonic", "internal/flow", "broker", "broker/message", "broker/policy", "frames/amqp", "frames/table", "session/internal/driver", "session/internal/endpoint", "internal/frames/mqtt", "route", "session"},
	"internal/frames/mqtt":              {},
	"session/stomp":                     {"broker", "broker/message", "frames/amqp", "frames/table", "session/internal/driver", "session/internal/endpoint", "internal/frames/stomp", "session"},
	"internal/frames/stomp":             {},
	"internal/frames/kafka/kafkatest":   {"internal/must"},
	"session/kafka/internal/assignor":   {},
	"session/kafka/internal/offsetlog":  {"internal/frames/kafka"},
	"session/kafka/internal/kafkagroup": {"session/kafka/internal/assignor", "session/kafka/internal/offsetlog", "broker", "internal/frames/kafka"},
	"session/kafka":                     {"internal/acl", "internal/dataformat", "internal/monotonic", "broker", "broker/auth", "broker/message", "broker/policy", "frames/table", "internal/flow", "internal/frames/kafka", "session/kafka/internal/kafkagroup", "session/kafka/internal/offsetlog", "pool", "session", "session/internal/driver"},
	"internal/frames/stream":            {"internal/frames/chunk"},
	"session/stream":                    {"internal/monotonic", "broker", "broker/auth", "broker/message", "frames/table", "internal/frames/chunk", "session/internal/driver", "internal/flow", "internal/frames/stream", "route", "session"},
	"loop":                              {"internal/wirecodec", "internal/admission", "internal/monotonic", "internal/forwarded", "internal/websocket", "pool", "internal/procs", "internal/urgency"},

	// Replication, below the journal.
	"internal/cluster/status":  {"internal/admission"},
	"internal/cluster/replica": {"internal/dataformat", "internal/iopace", "internal/vfs"},
	"internal/cluster/wal":     {"internal/vfs"},
	"internal/cluster":         {"internal/offload", "internal/dataformat", "internal/admission", "internal/cluster/replica", "internal/cluster/wal", "internal/cluster/status", "internal/forwarded", "internal/vfs", "internal/secretfile"},

	// Shovels and federation. Their definitions are validated without a client.
	"internal/linkdef":            {"frames/amqp", "frames/table", "internal/misspelt", "internal/pemfile", "internal/jsonobject"},
	"server/internal/link/client": {"frames/amqp", "frames/table", "internal/frames/amqp10", "internal/linkdef"},
	"server/internal/link": {
		"broker", "broker/pattern", "broker/policy", "frames/amqp", "frames/table", "internal/frames/amqp10",
		"server/internal/link/client", "internal/linkdef", "mgmt/api", "route",
	},

	"internal/backup":  {"internal/bucket/ranged", "internal/dataformat", "internal/offload", "internal/cluster/replica", "internal/vfs"},
	"internal/offload": {"internal/bucket/ranged", "internal/vfs", "pool"},
	"internal/points":  {"internal/offload", "internal/backup", "internal/bucket", "internal/dataformat", "internal/iopace", "internal/procs", "internal/vfs"},

	// Object storage.
	"internal/bucket":            {"internal/bucket/ranged", "internal/pemfile", "internal/vfs"},
	"internal/bucket/ranged":     {},
	"internal/bucket/buckettest": {"internal/bucket"},

	// What joins and shows them.
	"mgmt/internal/headerpatch": {"frames/table"},

	"mgmt/internal/httpd":    {"internal/admission", "internal/forwarded"},
	"mgmt/internal/jsonview": {"mgmt/api"},
	"mgmt/internal/stats":    {"internal/monotonic", "broker", "session/kafka", "mgmt/api"},
	"mgmt/internal/metrics":  {"internal/admission", "internal/frames/stream", "mgmt/api", "broker", "broker/queue", "internal/cluster/status", "session/kafka", "journal", "mgmt/internal/jsonview", "mgmt/internal/stats", "pool"},
	"mgmt": {
		"internal/acl", "internal/admission", "internal/listeners", "internal/monotonic",
		"session/mqtt", "session/kafka", "internal/frames/kafka",
		"internal/linkdef", "broker/definitions", "broker/pattern", "internal/jsonobject",
		"mgmt/internal/headerpatch", "mgmt/internal/httpd", "mgmt/internal/jsonview", "mgmt/internal/metrics", "mgmt/internal/stats",
		"broker", "broker/auth", "broker/message", "broker/policy", "broker/queue", "frames/table", "journal", "mgmt/api", "pool",
		"internal/cluster/status", "internal/forwarded", "route", "internal/tlsnames", "internal/phash2",
	},
	"broker/datadir": {"internal/offload", "internal/dataformat", "broker/internal/stream", "internal/backup", "internal/cluster/replica", "broker", "broker/auth", "broker/definitions", "internal/vfs", "journal"},
	"mgmt/api":       {"internal/jsonobject"},
	"tracing":        {"broker"},
	"server": {
		"internal/dataformat", "internal/admission", "internal/bucket", "internal/listeners", "session/stream", "session/mqtt", "session/stomp", "session/kafka",
		"internal/offload", "internal/points", "mgmt/api",
		"server/internal/kafkarelay", "server/internal/link", "internal/linkdef", "broker/definitions", "internal/backup", "internal/cluster", "internal/cluster/replica", "internal/cluster/status", "internal/forwarded",
		"internal/flow", "internal/jsonobject", "broker/auth", "internal/adminsock", "server/internal/rabbitconf",
		"server/internal/oauth", "server/internal/proxied", "broker/policy",
		"broker", "broker/message", "frames/amqp", "frames/fmq1", "broker/datadir", "internal/misspelt", "internal/vfs",
		"internal/iopace", "journal", "loop", "mgmt", "session", "session/amqp", "session/fmq1", "tracing", "broker/pattern", "internal/pemfile", "internal/procs", "internal/secretfile", "internal/tlsnames", "server/internal/authbackend", "server/internal/httpauth", "server/internal/ldapauth",
	},
	"": {"server"}, // package firemq

	// Clients and commands.
	"internal/scram":             {},
	"internal/wirecodec":         {},
	"internal/firelogin":         {"frames/fmq1", "internal/scram"},
	"internal/frames/zstdstream": {"frames/fmq1", "internal/websocket", "internal/wirecodec"},

	"sdk/go":        {"internal/frames/zstdstream", "internal/firelogin", "frames/amqp", "frames/fmq1", "frames/table", "internal/transport"},
	"bench":         {"internal/frames/zstdstream", "internal/firelogin", "frames/amqp", "frames/fmq1", "frames/table", "internal/transport", "server"},
	"bench/plot":    {},
	"bench/paired":  {"frames/table", "mgmt/api", "internal/testca", "bench", "bench/plot", "internal/ports", "internal/procgroup", "frames/amqp", "internal/frames/mqtt"},
	"bench/profile": {"bench", "server"},
	"cmd/firemq":    {"cmd/firemq/internal/messagefile", "frames/amqp", "frames/fmq1", "frames/table", "internal/acl", "internal/offload", "broker/policy", "internal/apiclient", "internal/listeners", "cmd/firemq/internal/console", "cmd/firemq/internal/migrate", "internal/linkdef", "internal/backup", "internal/bucket", "internal/points", "internal/vfs", "internal/cluster", "internal/ports", "internal/transport", "internal/cluster/status", "internal/procgroup", "internal/jsonobject", "bench", "bench/plot", "internal/adminsock", "internal/misspelt", "cmd/firemq/internal/nodefiles", "cmd/firemq/internal/rabbitmqadmin", "cmd/firemq/internal/rabbitmqctl", "mgmt/api", "sdk/go", "server", "internal/pemfile"},

	"cmd/firemq/internal/console": {},
	"cmd/firemq/internal/migrate": {
		"cmd/firemq/internal/console", "internal/apiclient", "internal/frames/amqp10", "internal/frames/chunk",
		"internal/frames/stream", "internal/linkdef", "mgmt/api",
	},

	// What checks clients.
	"conformance":            {"internal/frames/zstdstream", "internal/testca", "internal/ports", "frames/fmq1", "internal/websocket"},
	"cmd/firemq-conformance": {"conformance"},
	"sdk/go/conformance":     {"sdk/go", "frames/fmq1"},

	// Tests of the whole and programs for readers.
	"internal/rawamqp":         {"frames/amqp", "frames/table"},
	"internal/must":            {},
	"internal/testuser":        {"broker/auth"},
	"internal/tier":            {},
	"internal/seeded":          {},
	"test/internal/brokertest": {"internal/apiclient", "internal/cluster/status", "internal/listeners", "internal/procgroup", "internal/leak", "internal/ports", "sdk/go"},
	"test/internal/rawstream":  {"internal/frames/chunk", "internal/frames/stream"},
	"test/internal/suite":      {},
	"test/internal/vet":        {},
	"test/qualify":             {},

	"deploy/grafana": {},

	"examples/go/amqp10_hello":      {},
	"examples/go/amqp_hello":        {},
	"examples/go/hello":             {"sdk/go"},
	"examples/go/publish_subscribe": {"sdk/go"},
	"examples/go/routing":           {"sdk/go"},
	"examples/go/rpc":               {"sdk/go"},
	"examples/go/stream_replay":     {},
	"examples/go/stream_protocol":   {},
	"examples/go/topics":            {"sdk/go"},
	"examples/go/work_queues":       {"sdk/go"},

	kubetypes: {},
}

// testSupport lists the packages that every test may import.
var testSupport = []string{"internal/leak", "internal/must", "internal/seeded", "internal/testca", "internal/testuser", "internal/tier"}

// testArrows says what the tests of a package may import beside its arrows, itself and testSupport.
var testArrows = map[string][]string{
	"cmd/firemq/internal/rabbitmqadmin": {"server"},                                            // a whole broker
	"":                                  {"pool", "sdk/go"},                                    // its leak check, and the other end of its benchmark
	"broker":                            {"broker/datadir", "internal/frames/kafka/kafkatest"}, // the simulation runs on a whole data directory
	"broker/internal/observe":           {"frames/amqp"},
	"broker/internal/readahead":         {"pool"},
	"server/internal/kafkarelay":        {"internal/dataformat"},
	"broker/definitions":                {"broker/message", "journal"},
	"frames/amqp":                       {"frames/amqp/text"},
	"loop":                              {"session"}, // that a connection is the outbox that sessions need
	"session/amqp":                      {"session/internal/sessiontest", "broker/policy", "frames/amqp/text", "internal/vfs", "journal"},
	"session/fmq1":                      {"session/internal/sessiontest", "internal/vfs", "journal"},
	"sdk/go":                            {""}, // a whole broker
	"server":                            {"internal/rawamqp", "internal/transport", "pool", "sdk/go"},
	"internal/cluster/replica":          {"journal"},
	"internal/cluster":                  {"broker", "broker/message", "frames/amqp", "frames/table", "broker/datadir", "journal", "internal/procs"}, // the simulation runs brokers
	"test/cluster":                      {"mgmt/api", "internal/frames/mqtt", "internal/frames/stream", "sdk/go", "test/internal/rawstream", "internal/cluster/status"},
	"internal/frames/amqp10":            {"frames/amqp", "frames/fmq1"},
	"session/amqp10":                    {"session/internal/sessiontest", "internal/vfs"},
	"session": {"internal/acl", // the contract test drives all protocols
		"internal/procs",
		"broker", "broker/auth", "broker/message", "frames/amqp", "frames/fmq1", "frames/table", "internal/frames/amqp10",
		"internal/frames/mqtt", "internal/frames/stream", "internal/vfs", "session/amqp", "session/fmq1",
		"session/internal/sessiontest", "session/mqtt", "session/stomp", "session/stream",
		"session/kafka", "internal/frames/kafka/kafkatest",
	},
	"test/amqp10":      {"sdk/go"},
	"test/conformance": {"frames/fmq1", "internal/frames/stream", "internal/frames/zstdstream", "mgmt/api", "sdk/go", "test/internal/rawstream"},
	"test/crash":       {"sdk/go"},
	"test/oracle":      {"broker", "broker/auth", "broker/policy", "frames/amqp", "frames/amqp/text", "frames/table", "internal/rawamqp", "server"},
	"test/pressure":    {"frames/amqp", "frames/fmq1", "frames/table", "internal/rawamqp", "sdk/go"},
	"test/ui":          {"internal/frames/stream", "test/internal/rawstream"},
	"mgmt":             {"frames/amqp", "internal/vfs", "server", "internal/frames/kafka/kafkatest"}, // properties of messages, a broken disk, a whole broker
	"tracing":          {"sdk/go", "server"},

	"mgmt/internal/stats":       {"broker/message", "frames/amqp", "frames/table"},
	"session/mqtt":              {"session/internal/sessiontest", "internal/vfs"},
	"session/stream":            {"session/internal/sessiontest", "internal/vfs", "pool"},
	"test/mqttstomp":            {"mgmt/api", "sdk/go"},
	"session/internal/endpoint": {"session/internal/sessiontest", "frames/amqp", "session/mqtt", "session/stomp", "internal/vfs", "pool"},
	"test/scale":                {"mgmt/api"},
	"test/stream":               {"mgmt/api", "internal/frames/stream", "test/internal/rawstream"},
	"test/prometheus":           {"internal/frames/stream", "mgmt/api", "sdk/go", "test/internal/rawstream"},
	"test/shovel":               {"mgmt/api"},
	"test/security":             {"frames/fmq1", "sdk/go", "server"},
	"test/backends":             {"internal/frames/stream", "sdk/go", "server", "test/internal/rawstream"},
	"test/rabbitconf":           {"server"},

	"broker/internal/stream":            {"internal/bucket/ranged", "internal/frames/kafka/kafkatest"},
	"broker/internal/streams":           {"frames/amqp", "internal/frames/kafka/kafkatest"},
	"internal/frames/kafka":             {"internal/frames/kafka/kafkatest"},
	"session/kafka/internal/kafkagroup": {"broker/message", "frames/amqp", "internal/frames/kafka/kafkatest", "internal/vfs"},
	"session/kafka":                     {"frames/amqp", "internal/scram", "internal/bucket/ranged", "internal/offload", "internal/frames/kafka/kafkatest", "internal/offload", "internal/vfs", "session/internal/sessiontest"},
	"broker/auth":                       {"internal/scram"},
	"test/kafka":                        {"internal/frames/kafka/kafkatest", "internal/scram", "internal/cluster/status", "mgmt/api"},

	"test/qualify":         {"internal/bucket/buckettest", "mgmt/api", "internal/cluster/status", "internal/procs", "sdk/go"},
	"test/federationbench": {"frames/amqp", "internal/rawamqp"},

	"internal/points": { // the simulation runs brokers
		"broker", "broker/datadir", "broker/message", "frames/amqp", "frames/table", "internal/bucket/buckettest", "journal",
		"broker/definitions", "internal/cluster/replica",
	},

	"internal/bucket": {"internal/bucket/buckettest"},
	"test/bucket":     {"internal/bucket", "internal/bucket/buckettest", "internal/offload", "internal/points", "internal/vfs", "mgmt/api", "sdk/go"},
}

// homes says which packages may import a module of others. Most have one home, so that replacing
// one touches one package.
var homes = map[string][]string{
	"github.com/go-ldap/ldap/v3":              {"server/internal/ldapauth", "test/backends"},
	"github.com/minio/minio-go/v7":            {"internal/bucket"},
	"github.com/youmark/pkcs8":                {"internal/pemfile", "test/security", "test/shovel"},
	"github.com/panjf2000/gnet/v2":            {"loop"},
	"github.com/tinylib/msgp":                 {"frames/fmq1", "sdk/go"},
	"github.com/valyala/fasthttp":             {"loop", "mgmt", "mgmt/internal/httpd"},
	"github.com/fasthttp/websocket":           {"loop", "internal/websocket"},
	"github.com/tidwall/btree":                {"broker/internal/stats", "internal/bucket/buckettest", "internal/offload", "session/mqtt"},
	"github.com/hanwen/go-fuse/v2":            {"bench/paired"},
	"github.com/cespare/xxhash/v2":            {"broker", "broker/datadir", "broker/internal/topics", "internal/cluster/wal", "internal/dedup", "journal", "mgmt", "route", "session/amqp10", "session/kafka"},
	"github.com/VictoriaMetrics/metrics":      {"mgmt/internal/metrics"},
	"github.com/klauspost/compress":           {"internal/frames/zstdstream", "internal/frames/chunk", "mgmt/internal/metrics", "internal/frames/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/HdrHistogram/hdrhistogram-go": {"bench", "bench/paired"},
	"github.com/spf13/cobra":                  {"cmd/firemq"},
	"github.com/spf13/pflag":                  {"cmd/firemq"},
	"github.com/pelletier/go-toml/v2":         {"cmd/firemq/internal/rabbitmqadmin", "server"},
	"golang.org/x/net":                        {"test/internal/brokertest"},
	"golang.org/x/time":                       {"test/conformance", "test/cluster", "internal/cluster", "internal/flow", "test/prometheus"},
	"golang.org/x/text":                       {"cmd/firemq/internal/messagefile"},
	"golang.org/x/term":                       {"cmd/firemq"},
	"golang.org/x/tools":                      {"test/internal/vet"},
	"github.com/coreos/go-systemd/v22":        {"cmd/firemq"},
	"golang.org/x/sys":                        {"bench", "cmd/firemq", "internal/admission", "internal/vfs", "loop", "server", "test/bucket", "test/pressure", "test/scale", "bench/paired", "internal/procs"},
	"go.opentelemetry.io/otel":                {"tracing"},
	"go.opentelemetry.io/proto/otlp":          {"tracing"},
	"go.etcd.io/raft/v3":                      {"internal/cluster/wal", "internal/cluster"},
	"google.golang.org/protobuf":              {"internal/cluster/wal", "internal/cluster", "tracing"},
	"github.com/rabbitmq/amqp091-go":          {"cmd/firemq", "cmd/firemq/internal/migrate", "conformance", "examples/go/amqp_hello", "examples/go/stream_replay", "bench/paired"},
	"github.com/pierrec/lz4/v4":               {"internal/frames/chunk", "internal/frames/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/golang/snappy":                {"internal/frames/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/twmb/franz-go/pkg/kmsg":       {"server/internal/kafkarelay", "session/kafka/internal/kafkagroup", "session/kafka/internal/offsetlog", "session/kafka", "internal/frames/kafka/kafkatest", "bench/paired"},
	"github.com/twmb/franz-go":                {"bench/paired"},
	"github.com/dlclark/regexp2":              {"broker/pattern"},
	"github.com/go-jose/go-jose/v4":           {"server/internal/oauth", "test/security", "test/kafka"},
	"github.com/pires/go-proxyproto":          {"server/internal/proxied"},
	"pgregory.net/rapid":                      {"internal/seeded"},
	"go.uber.org/goleak":                      {"internal/leak"},

	"github.com/rabbitmq/rabbitmq-stream-go-client": {"examples/go/stream_protocol", "test/bucket", "test/amqp10", "test/shovel", "test/stream", "bench/paired", "test/kafka", "test/qualify"},
	"github.com/rabbitmq/rabbitmq-amqp-go-client":   {"test/amqp10", "test/cluster", "test/kafka"},
	"github.com/eclipse/paho.golang":                {"test/mqttstomp", "test/ui", "test/qualify", "test/conformance"},
	"github.com/eclipse/paho.mqtt.golang":           {"test/mqttstomp", "test/security", "bench/paired", "test/backends", "test/prometheus", "test/kafka"},
	"github.com/go-stomp/stomp/v3":                  {"test/bucket", "test/qualify", "test/conformance"},
	"github.com/Azure/go-amqp":                      {"test/ui", "examples/go/amqp10_hello", "bench/paired"},

	"k8s.io/api":          {kubetypes},
	"k8s.io/apimachinery": {kubetypes},
	"github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring": {kubetypes},
}

// testModules are for tests only, of any package.
var testModules = []string{
	"github.com/go-asn1-ber/asn1-ber",
	"github.com/Azure/go-amqp",
	"github.com/rabbitmq/amqp091-go",
	"github.com/IBM/sarama",
	"github.com/rcrowley/go-metrics",
	"github.com/tinylib/msgp",
	"github.com/twmb/franz-go",
	"pgregory.net/rapid",
}

// kubetypes has its own go.mod.
const kubetypes = "test/packaging/testdata/kubetypes"
