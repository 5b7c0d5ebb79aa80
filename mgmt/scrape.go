package mgmt

import (
	"errors"
	"io"
	"regexp"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/mgmt/internal/httpd"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

// serveMetrics answers a scrape; path is what follows /metrics.
func (s *Server) serveMetrics(c *fasthttp.RequestCtx, path string) {
	if !s.admitsScrape(c) {
		return
	}
	g := &metrics.Registry{Prefix: "rabbitmq_"}
	// A user's name is half of a login, so metrics that anyone may read omit it.
	g.Users = s.opt.GuardMetrics
	if path == "" && s.opt.MetricsPerObject {
		path = "/per-object"
	}
	switch path {
	case "":
		g.Endpoint = "aggregated"
	case "/per-object":
		g.Endpoint, g.Objects = "per-object", true
	case "/detailed":
		g.Endpoint, g.Prefix, g.Objects = "detailed", "rabbitmq_detailed_", true
		g.Families = []string{}
		for _, f := range c.QueryArgs().PeekMulti("family") {
			g.Families = append(g.Families, string(f))
		}
		for _, v := range c.QueryArgs().PeekMulti("vhost") {
			g.VHosts = append(g.VHosts, string(v))
		}
		if pattern := c.QueryArgs().Peek("queue"); len(pattern) > 0 {
			re, err := regexp.Compile(string(pattern))
			if err != nil || len(pattern) > maxPattern {
				c.Error("queue is not a valid regular expression\n", fasthttp.StatusBadRequest)
				return
			}
			g.Queue = re
		}
	case "/memory-breakdown":
		g.Endpoint = "memory-breakdown"
	default:
		c.Error("Unknown Registry", fasthttp.StatusNotFound)
		return
	}
	if g.NoQueues = s.opt.NoQueueMetrics; g.NoQueues && g.Objects {
		c.Error("per-object series are disabled by metrics.per_queue\n", fasthttp.StatusNotFound)
		return
	}
	// What it keeps of objects until its reader has it counts as an answer does.
	socket := httpd.ConnOf(c)
	o := s.opt.Broker.Objects()
	rows := o.Queues + len(s.opt.Broker.VHosts())
	if g.Objects {
		rows += o.Connections + o.Channels
	}
	unread := func() {
		c.Error("too many unread scrapes; retry later\n", fasthttp.StatusServiceUnavailable)
		c.Response.Header.Set("Retry-After", "1")
	}
	if !socket.ReserveResponse(int64(rows)*rowBytes, false) {
		unread()
		return
	}
	c.SetContentType("text/plain; version=0.0.4; charset=utf-8")
	c.Response.Header.Set("Vary", "Accept-Encoding")
	a := &scrape{s: s, g: g, packed: c.Request.Header.HasAcceptEncoding("gzip")}
	if a.packed {
		c.Response.Header.SetContentEncoding("gzip")
	}
	if c.Request.Header.IsHTTP11() {
		c.SetBodyStream(a, -1)
		return
	}
	// A client of HTTP/1.0 must know the length before.
	k := &kept{socket: socket, rows: int64(rows) * rowBytes}
	if _, err := a.WriteTo(k); err != nil {
		unread()
		return
	}
	c.Response.SetBodyRaw(k.body)
}

// kept is a scrape in memory, which counts as an answer.
type kept struct {
	socket *httpd.Conn
	rows   int64 // bytes reserved beside the body
	body   []byte
}

var errUnread = errors.New("memory limit for unread responses reached")

func (k *kept) Write(p []byte) (int, error) {
	if n := len(k.body) + len(p); n > cap(k.body) {
		more := max(2*cap(k.body), n)
		if !k.socket.ReserveResponse(k.rows+int64(more), false) {
			return 0, errUnread
		}
		k.body = append(make([]byte, 0, more), k.body...)
	}
	k.body = append(k.body, p...)
	return len(p), nil
}

// rowBytes is about what a scrape keeps of an object that it shows, until its reader has it.
const rowBytes = 512

// scrape is the body of an answer. It is written straight to the connection: a reader between them would take a
// goroutine, a copy, and a gzip block for each 4 KiB.
type scrape struct {
	s      *Server
	g      *metrics.Registry
	packed bool // with gzip
}

// SupportsBodyWriteTo, WriteTo and Read make it a fasthttp.BodyWriterTo.
func (a *scrape) SupportsBodyWriteTo() bool { return true }

func (a *scrape) Read([]byte) (int, error) { panic("BUG: mgmt: a scrape is not read") }

func (a *scrape) WriteTo(w io.Writer) (int64, error) {
	s, o := a.s, &a.s.opt
	source := metrics.Source{
		Broker: o.Broker, Node: o.Node, Version: o.Version, RabbitMQVersion: s.compatibleVersion(), Started: s.started,
		ClusterName: s.clusterLabel(), ClusterID: s.clusterID(), Machine: s.machine(), Spans: o.Spans, Network: o.Network,
		Gates:   s.gates,
		Cluster: s.cluster(), Shovels: o.Shovels.Status(), FederationLinks: o.Shovels.FederationLinks(), MQTT: o.MQTT, Monitoring: o.Monitoring,
		KafkaHub: s.kafkaHub(), GroupPositions: &s.groupPositions, Bucket: s.bucketStatus(), Findings: s.findings.counts,
	}
	if s.tenure.leading {
		source.Serving = time.Since(s.tenure.began)
	}
	return source.Write(w, a.g, a.packed)
}

// MQTTStats counts MQTT sessions and retained messages.
type MQTTStats = metrics.MQTTStats
