package mgmt

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/tlsnames"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// connections are those that the user sees.
func (r *request) connections() []broker.ConnView {
	all := r.s.opt.Broker.Connections()
	vhost, inVHost := r.vars["vhost"]
	return slices.DeleteFunc(all, func(c broker.ConnView) bool {
		return inVHost && c.VHost != vhost || !r.seesAll() && c.User != r.user.Name
	})
}

func listConnections(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	if _, ok := r.vars["vhost"]; ok {
		conns := r.connections()
		items := make([]api.Connection, len(conns))
		for i := range conns {
			items[i] = r.connection(w, &conns[i], jsonview.AllParts)
		}
		return plain(r, items)
	}
	conns := slices.DeleteFunc(r.connections(), func(c broker.ConnView) bool { return r.otherVHost(c.ConnInfo) })
	return list(r, conns, func(c *broker.ConnView) string { return c.Name },
		func(c *broker.ConnView, need jsonview.Parts) api.Connection { return r.connection(w, c, need) },
		func(c *broker.ConnView) string { return c.User },
		func(c *broker.ConnView) string { return providedName(c.ConnInfo) },
		func(c *broker.ConnView) string { return containerID(c.ConnInfo) })
}

// otherVHost reports whether ?vhost= excludes the connection.
func (r *request) otherVHost(c *broker.ConnInfo) bool {
	vhost := r.QueryArgs().Peek("vhost")
	return len(vhost) > 0 && string(vhost) != c.VHost
}

func providedName(c *broker.ConnInfo) string {
	name, named := c.Properties.Get("connection_name")
	if !named {
		name, _ = c.Properties.Get("client_id") // MQTT
	}
	return name.Str
}

// containerID returns "" for a protocol other than AMQP 1.0.
func containerID(c *broker.ConnInfo) string {
	if c.Protocol != broker.ProtocolAMQP10 {
		return ""
	}
	id, _ := c.Properties.Get(broker.ContainerID)
	return id.Str
}

// nodeOf returns the node that a client connected to, which need not be the leader.
func (s *Server) nodeOf(c *broker.ConnInfo) string {
	if s.opt.EntryNode == nil {
		return s.opt.Node
	}
	if entry := s.opt.EntryNode(c.Local); entry != "" {
		return nodePrefix + entry
	}
	return s.opt.Node
}

// secure says whether that port is one of TLS.
func (s *Server) secure(port int) bool {
	if s.opt.Listeners == nil {
		return false
	}
	return slices.ContainsFunc(s.opt.Listeners(), func(l Listener) bool {
		a, ok := l.Addr.(*net.TCPAddr)
		return ok && l.TLS && a.Port == port
	})
}

// describeTLS fills the TLS fields as RabbitMQ does. Those of the certificate stay null without one.
func describeTLS(c *api.Connection, state *tls.ConnectionState) {
	protocol, keyExchange, cipher, mac := tlsnames.Parameters(state)
	c.SSLProtocol, c.SSLKeyExchange, c.SSLCipher, c.SSLHash = &protocol, &keyExchange, &cipher, &mac
	if len(state.PeerCertificates) == 0 {
		return
	}
	cert := state.PeerCertificates[0]
	c.PeerCertSubject = new(tlsnames.DistinguishedName(cert.RawSubject))
	c.PeerCertIssuer = new(tlsnames.DistinguishedName(cert.RawIssuer))
	c.PeerCertValidity = new(cert.NotBefore.UTC().Format(time.RFC3339) + " - " + cert.NotAfter.UTC().Format(time.RFC3339))
	c.PeerCertSerial = new(fmt.Sprintf("%X", cert.SerialNumber))
}

// protocolName is the protocol as operators know it.
func protocolName(p string) string {
	if p == "FMQ1" {
		return "FireMQ 1"
	}
	return p
}

func (r *request) connection(w *stats.View, c *broker.ConnView, need jsonview.Parts) api.Connection {
	n := stats.OctetsOf(c.ConnInfo)
	shown := api.Connection{
		Name: c.Name, Node: r.s.nodeOf(c.ConnInfo), State: string(c.State), Type: "network", Protocol: protocolName(c.Protocol),
		User: c.User, PerformedBy: c.User, VHost: c.VHost, ConnectedAt: c.Since,
		Channels: c.Channels, ChannelMax: c.ChannelMax, FrameMax: c.FrameMax, Timeout: c.Heartbeat,
		AuthMechanism: c.Mechanism, UserProvidedName: providedName(c.ConnInfo), ContainerID: containerID(c.ConnInfo),
		RecvOct: n.Received, RecvCnt: n.Reads, SendOct: n.Sent, SendCnt: n.Writes,
	}
	if need&jsonview.PartAddresses != 0 {
		shown.Host, shown.Port = c.LocalHost()
		shown.PeerHost, shown.PeerPort = c.RemoteHost()
		shown.SSL = c.TLS != nil || r.s.secure(shown.Port) // a follower forwards /fire without its TLS state
	}
	if need&jsonview.PartAddresses != 0 && c.TLS != nil {
		describeTLS(&shown, c.TLS)
	}
	if need&jsonview.PartProperties != 0 {
		shown.ClientProperties = argumentMap(c.Properties)
	}
	if need&jsonview.PartRates != 0 {
		s := w.Conns[c.ConnInfo]
		shown.RecvOctDetails = s.Details(0, int64(n.Received), w.Now, w.Bytes)
		shown.SendOctDetails = s.Details(1, int64(n.Sent), w.Now, w.Bytes)
	}
	return shown
}

// connectionOf finds the connection of the path, if the user may see it, or close it.
func (r *request) connectionOf(write bool) (*broker.ConnView, error) {
	for _, c := range r.s.opt.Broker.Connections() {
		if c.Name != r.vars["connection"] {
			continue
		}
		if c.User == r.user.Name || r.user.HasTag(tagAdministrator) || !write && r.user.HasTag(tagMonitoring) {
			return &c, nil
		}
		return nil, notAuthorised("User not authorised to access object")
	}
	return nil, missing
}

func getConnection(r *request) error {
	c, err := r.connectionOf(false)
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	one := r.connection(w, c, jsonview.AllParts)
	for _, text := range [...]**string{
		&one.PeerCertSubject, &one.PeerCertIssuer, &one.PeerCertValidity, &one.PeerCertSerial,
		&one.SSLProtocol, &one.SSLCipher, &one.SSLKeyExchange, &one.SSLHash,
	} {
		if *text == nil { // in lists it is null
			*text = new(string)
		}
	}
	return r.send(fasthttp.StatusOK, jsonview.Encode(nil, one, nil)) // columns are of lists, as in RabbitMQ
}

// closing is the reason that a closed connection's client is told.
func (r *request) closing() *broker.Error {
	reason := string(r.Request.Header.Peek("X-Reason"))
	if reason == "" {
		reason = "Closed via management plugin"
	}
	return &broker.Error{Kind: broker.ConnectionForced, Text: reason}
}

func deleteConnection(r *request) error {
	c, err := r.connectionOf(true)
	if err != nil {
		return err
	}
	r.s.opt.Broker.CloseConnections(r.closing(), func(i *broker.ConnInfo, _ string) bool { return i == c.ConnInfo })
	return r.done(false)
}

// mayTouchUser says no unless the user of the path is the one who asks, or that one has the tag or is an
// administrator.
func (r *request) mayTouchUser(tag string) error {
	if r.vars["user"] != r.user.Name && !r.user.HasTag(tagAdministrator) && !r.user.HasTag(tag) {
		return notAuthorised("User not authorised to access object")
	}
	return nil
}

func listUserConnections(r *request) error {
	if err := r.mayTouchUser(tagMonitoring); err != nil {
		return err
	}
	items := []api.UserConnection{}
	for _, c := range r.s.opt.Broker.Connections() {
		if c.User == r.vars["user"] {
			items = append(items, api.UserConnection{Name: c.Name, VHost: c.VHost, User: c.User, Node: r.s.nodeOf(c.ConnInfo)})
		}
	}
	return plain(r, items)
}

func deleteUserConnections(r *request) error {
	if err := r.mayTouchUser(tagAdministrator); err != nil {
		return err
	}
	r.s.opt.Broker.CloseConnections(r.closing(), func(_ *broker.ConnInfo, user string) bool { return user == r.vars["user"] })
	return r.done(false)
}

// channels are those that the user sees.
func (r *request) channels() []broker.ChannelView {
	vhost, inVHost := r.vars["vhost"]
	return slices.DeleteFunc(r.s.opt.Broker.Channels(), func(c broker.ChannelView) bool {
		return inVHost && c.Connection.VHost != vhost || !r.seesAll() && c.User != r.user.Name
	})
}

func listChannels(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	if _, ok := r.vars["vhost"]; ok {
		return plain(r, r.channelList(w, r.channels()))
	}
	channels := slices.DeleteFunc(r.channels(), func(c broker.ChannelView) bool { return r.otherVHost(c.Connection) })
	return list(r, channels, func(c *broker.ChannelView) string { return stats.ChannelName(c.Connection, c.Number) },
		func(c *broker.ChannelView, need jsonview.Parts) api.Channel { return r.channel(w, c, need) },
		func(c *broker.ChannelView) string { return c.User },
		func(c *broker.ChannelView) string { return providedName(c.Connection) },
		func(c *broker.ChannelView) string { return containerID(c.Connection) })
}

func (r *request) channelList(w *stats.View, channels []broker.ChannelView) []api.Channel {
	items := make([]api.Channel, len(channels))
	for i := range channels {
		items[i] = r.channel(w, &channels[i], jsonview.AllParts)
	}
	return items
}

func (r *request) channel(w *stats.View, c *broker.ChannelView, need jsonview.Parts) api.Channel {
	shown := api.Channel{
		Number: c.Number, VHost: c.Connection.VHost, User: c.User, PerformedBy: c.User,
		Node: r.s.nodeOf(c.Connection), State: "running", ConsumerCount: c.Consumers,
		Confirm: c.Mode == broker.ModeConfirm, Transactional: c.Mode == broker.ModeTx,
		PrefetchCount: c.Prefetch, GlobalPrefetchCount: c.Limit, Unacknowledged: c.Unacked, Unconfirmed: c.Unconfirmed,
		Uncommitted: c.TxPublishes, AcksUncommitted: c.TxOps,
	}
	if need&jsonview.PartAddresses != 0 {
		shown.Name, shown.ConnectionDetails = stats.ChannelName(c.Connection, c.Number), peerOf(c.Connection)
	}
	if need&jsonview.PartRates != 0 {
		shown.MessageStats = w.Stats(w.Channels[stats.ChannelKey{Conn: c.Connection, Number: c.Number}], 0, &c.Stats, false)
	}
	return shown
}

func listConnectionChannels(r *request) error {
	conn, err := r.connectionOf(false)
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	return plain(r, r.channelList(w, slices.DeleteFunc(r.s.opt.Broker.Channels(), func(c broker.ChannelView) bool {
		return c.Connection != conn.ConnInfo
	})))
}

func getChannel(r *request) error {
	for _, c := range r.s.opt.Broker.Channels() {
		if stats.ChannelName(c.Connection, c.Number) != r.vars["channel"] {
			continue
		}
		if !r.seesAll() && c.User != r.user.Name {
			return notAuthorised("User not authorised to access object")
		}
		w, err := r.rates()
		if err != nil {
			return err
		}
		w.RLock()
		defer w.RUnlock()
		d := api.ChannelDetail{Channel: r.channel(w, &c, jsonview.AllParts), ConsumerDetails: []api.Consumer{}, Publishes: []any{}, Deliveries: []any{}}
		for _, q := range r.s.opt.Broker.Queues(c.Connection.VHost) {
			for _, k := range q.Consumers() {
				if k.Connection == c.Connection && k.Channel == c.Number {
					d.ConsumerDetails = append(d.ConsumerDetails, r.consumers([]broker.ConsumerView{k})...)
				}
			}
		}
		return r.ok(d)
	}
	return missing
}
