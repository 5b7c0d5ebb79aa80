package tidy

import (
	"go/ast"
	"path"
	"slices"
	"strings"
)

// patterns is a list of packages, separated by spaces. "dir/..." includes all packages below dir, and
// "." is the root package.
type patterns string

// layers is ordered from the bottom. A package may import its own layer and those below it. The longest
// matching pattern gives its layer. Tests may import any package.
var layers = []struct {
	name     string
	packages patterns
}{
	{"foundation", "pool frames/... internal/... broker/auth broker/message broker/pattern"},
	{"components", "broker/... journal route loop session mgmt/api internal/ops internal/apiclient sdk/..."},
	{"broker", "broker"},
	{"protocols", "session/... broker/datadir broker/definitions"},
	{"management", "mgmt/... tracing"},
	{"server", "server/..."},
	{"programs", ". cmd/... bench/... conformance deploy/... examples/... test/..."},
}

// forbidden has the imports that the layers allow, but the design does not.
var forbidden = []struct {
	from, to patterns
	reason   string
}{
	{
		"broker/...", "frames/amqp/... frames/fmq1 internal/frames/mqtt internal/frames/stomp internal/frames/stream",
		"only message formats enter the broker, never the frames of a protocol",
	},
	{"broker/...", "loop session/... sdk/...", "the broker reaches a session only through Peer and Sink"},
	{"broker/queue", "journal internal/vfs internal/monotonic broker/internal/store", "a queue has no I/O and no clock"},
	{"pool frames/... journal route loop", "broker/... session mgmt/api sdk/...", "this package works without a broker"},
	{"loop", "frames/... internal/frames/...", "an event loop knows no protocol"},
	{"session/...", "loop", "a session has no socket, so that tests can drive it with byte slices"},
	{"sdk/... mgmt/api internal/ops internal/apiclient conformance", "broker/... journal loop route session/... server/...", "a client must not link the broker"},
	{"cmd/firemq/internal/ctl", "server/... mgmt", "ctl reaches a broker only through its API"},
	{"examples/...", "internal/...", "readers must be able to copy an example"},
}

// testSupport may be imported only by tests and by itself.
const testSupport patterns = "internal/leak internal/must internal/rawamqp internal/seeded internal/testpty internal/testuser internal/tier " +
	"internal/bucket/buckettest internal/frames/kafka/kafkatest session/internal/sessiontest " +
	"mgmt/internal/findings/findingstest test/..."

// anyModule has the packages that homes does not restrict. It does not restrict tests either.
const anyModule patterns = "test/... bench/paired examples/..."

// homes says which packages may import a module of others. Most have one home, so that replacing
// one touches one package.
var homes = map[string][]string{
	"github.com/go-ldap/ldap/v3":              {"server/internal/ldapauth"},
	"github.com/minio/minio-go/v7":            {"internal/bucket"},
	"github.com/youmark/pkcs8":                {"internal/pemfile"},
	"github.com/panjf2000/gnet/v2":            {"loop"},
	"github.com/tinylib/msgp":                 {"frames/fmq1", "sdk/go"},
	"github.com/valyala/fasthttp":             {"loop", "mgmt", "mgmt/internal/httpd"},
	"github.com/fasthttp/websocket":           {"loop", "internal/websocket"},
	"github.com/tidwall/btree":                {"broker/internal/stats", "internal/bucket/buckettest", "internal/offload", "session/mqtt"},
	"github.com/cespare/xxhash/v2":            {"broker", "broker/datadir", "broker/internal/topics", "internal/cluster/wal", "internal/dedup", "journal", "mgmt", "route", "session/amqp10", "session/kafka"},
	"github.com/VictoriaMetrics/metrics":      {"mgmt/internal/metrics"},
	"github.com/klauspost/compress":           {"internal/frames/zstdstream", "internal/frames/chunk", "mgmt/internal/metrics", "internal/frames/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/HdrHistogram/hdrhistogram-go": {"bench"},
	"github.com/spf13/cobra":                  {"cmd/firemq", "cmd/firemq/internal/cli", "cmd/firemq/internal/ctl"},
	"github.com/spf13/pflag":                  {"cmd/firemq", "cmd/firemq/internal/cli", "cmd/firemq/internal/ctl"},
	"github.com/pelletier/go-toml/v2":         {"cmd/firemq/internal/rabbitmqadmin", "server"},
	"golang.org/x/time":                       {"cmd/firemq", "internal/cluster", "internal/flow"},
	"golang.org/x/text":                       {"cmd/firemq/internal/messagefile"},
	"golang.org/x/term":                       {"cmd/firemq", "cmd/firemq/internal/console", "cmd/firemq/internal/ctl"},
	"github.com/coreos/go-systemd/v22":        {"cmd/firemq"},
	"golang.org/x/sys":                        {"bench", "cmd/firemq", "internal/admission", "internal/vfs", "loop", "server", "internal/procs", "internal/procstat", "internal/testpty"},
	"go.opentelemetry.io/otel":                {"tracing"},
	"go.opentelemetry.io/proto/otlp":          {"tracing"},
	"go.etcd.io/raft/v3":                      {"internal/cluster/wal", "internal/cluster"},
	"google.golang.org/protobuf":              {"internal/cluster/wal", "internal/cluster", "tracing"},
	"github.com/rabbitmq/amqp091-go":          {"cmd/firemq", "cmd/firemq/internal/migrate", "conformance"},
	"github.com/pierrec/lz4/v4":               {"internal/frames/chunk", "internal/frames/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/golang/snappy":                {"internal/frames/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/twmb/franz-go/pkg/kmsg":       {"server/internal/kafkarelay", "session/kafka/internal/kafkagroup", "session/kafka/internal/offsetlog", "session/kafka", "internal/frames/kafka/kafkatest"},
	"github.com/dlclark/regexp2/v2":           {"broker/pattern"},
	"github.com/go-jose/go-jose/v4":           {"server/internal/oauth"},
	"github.com/pires/go-proxyproto":          {"server/internal/proxied"},
	"pgregory.net/rapid":                      {"internal/seeded"},
	"go.uber.org/goleak":                      {"internal/leak"},
}

// match returns 0 unless a pattern matches the package. A more specific match has a higher rank.
func (list patterns) match(dir string) (rank int) {
	dir = path.Clean(dir)
	for pattern := range strings.FieldsSeq(string(list)) {
		parent, recursive := strings.CutSuffix(pattern, "/...")
		if pattern == dir {
			return len(dir) + 1
		}
		if recursive && strings.HasPrefix(dir+"/", parent+"/") {
			rank = max(rank, len(parent))
		}
	}
	return rank
}

func (list patterns) has(dir string) bool { return list.match(dir) > 0 }

// layerOf returns an index of layers, or -1.
func layerOf(dir string) int {
	layer := -1
	best := 0
	for i, l := range layers {
		if rank := l.packages.match(dir); rank > best {
			layer = i
			best = rank
		}
	}
	return layer
}

// ownPackage returns the directory of an import path within the repository.
func ownPackage(importPath string) (dir string, ours bool) {
	dir, ours = strings.CutPrefix(importPath+"/", module+"/")
	return path.Clean(dir), ours
}

func importsGoDown(s *source, found report) {
	if s.isTest() {
		return
	}
	from := s.dir()
	if layerOf(from) < 0 {
		found(s, s.ast.Name, "package %q belongs to no layer; add it in imports_test.go", from)
		return
	}
	imported(s, func(p string, node ast.Node) {
		to, ours := ownPackage(p)
		if !ours {
			return
		}
		if reason := objection(from, to); reason != "" {
			found(s, node, "package %q may not import %q: %s", from, to, reason)
		}
	})
}

// objection returns the reason against an import, or "".
func objection(from, to string) string {
	if layerOf(to) > layerOf(from) {
		return "the layer " + layers[layerOf(to)].name + " is above the layer " + layers[layerOf(from)].name
	}
	if testSupport.has(to) && !testSupport.has(from) {
		return "it is only for tests"
	}
	for _, f := range forbidden {
		if f.from.has(from) && f.to.has(to) {
			return f.reason
		}
	}
	return ""
}

func modulesHaveHomes(s *source, found report) {
	if s.isTest() || anyModule.has(s.dir()) {
		return
	}
	imported(s, func(p string, node ast.Node) {
		first, _, _ := strings.Cut(p, "/")
		if _, ours := ownPackage(p); ours || !strings.Contains(first, ".") {
			return // ours, or the standard library
		}
		// The longest prefix decides, because one module can be nested in another.
		for mod := p; mod != "."; mod = path.Dir(mod) {
			if dirs, known := homes[mod]; known {
				if !slices.Contains(dirs, s.dir()) {
					found(s, node, "%s has its home in %v", mod, dirs)
				}
				return
			}
		}
		found(s, node, "%s is not in the table of modules", p)
	})
}
