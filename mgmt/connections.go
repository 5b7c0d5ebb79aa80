package mgmt

import (
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/tlsnames"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// connections are those that the user sees.
func (r *request) connections() []broker.ConnRef {
	all := r.s.opt.Broker.ConnectionRefs()
	vhost, inVHost := r.vars["vhost"]
	seesAll := r.seesAll()
	return slices.DeleteFunc(all, func(c broker.ConnRef) bool {
		return inVHost && c.Info().VHost != vhost || !seesAll && c.User() != r.user.Name
	})
}

// inQueriedVHost applies ?vhost= to connections.
func inQueriedVHost(vhost string, conns []broker.ConnRef) []broker.ConnRef {
	return slices.DeleteFunc(conns, func(c broker.ConnRef) bool { return vhost != "" && c.Info().VHost != vhost })
}

// connectionListing requires that w is locked while it responds.
func (r *request) connectionListing(w *stats.View, conns []broker.ConnRef) *listing[broker.ConnRef, api.Connection] {
	view := func(c *broker.ConnRef, need jsonview.Parts) api.Connection {
		return r.connection(w, new(c.View()), need)
	}
	return listingOf(conns, func(c *broker.ConnRef) string { return c.Info().Name }, view).named("name", true)
}

func listVHostConnections(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	conns := r.connections()
	items := make([]api.Connection, len(conns))
	for i := range conns {
		items[i] = r.connection(w, new(conns[i].View()), jsonview.AllParts)
	}
	return plain(r, items)
}

func listConnections(r *request, input input[ops.VHostQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	l := r.connectionListing(w, inQueriedVHost(in.VHost, r.connections()))
	l.searchable = []func(*broker.ConnRef) string{
		(*broker.ConnRef).User,
		func(c *broker.ConnRef) string { return providedName(c.Info()) },
		func(c *broker.ConnRef) string { return containerID(c.Info()) },
	}
	return l.respond(r)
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

// entryNode returns the node that a client connected to, which need not be the leader.
func (r *request) entryNode(c *broker.ConnInfo) string {
	if r.s.opt.EntryNode == nil {
		return r.node()
	}
	if entry := r.s.opt.EntryNode(c.Local); entry != "" {
		return r.nodeNames().cluster.FullName(entry)
	}
	return r.node()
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
		Name: c.Name, Node: r.entryNode(c.ConnInfo), State: string(c.State), Type: "network", Protocol: protocolName(c.Protocol),
		User: c.User, PerformedBy: c.User, VHost: c.VHost, ConnectedAt: c.Since, BlockedBy: c.BlockedBy,
		Channels: c.Channels, ChannelMax: c.ChannelMax, FrameMax: c.FrameMax, Timeout: c.Heartbeat, Compression: c.Compression,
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
func (r *request) connectionOf(write bool) (broker.ConnRef, error) {
	c, exists := r.s.opt.Broker.FindConnection(r.vars["connection"])
	if !exists {
		return c, missing(ops.ConnectionNotFound)
	}
	if c.User() == r.user.Name || r.user.HasTag(tagAdministrator) || !write && r.user.HasTag(tagMonitoring) {
		return c, nil
	}
	return c, notAuthorised("User not authorised to access object")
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
	one := r.connection(w, new(c.View()), jsonview.AllParts)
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

func deleteConnection(r *request, input input[ops.CloseReason]) error {
	c, err := r.connectionOf(true)
	if err != nil {
		return err
	}
	return r.closeConnections(input, c)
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
	for c := range r.s.opt.Broker.EachConnection() {
		if c.User == r.vars["user"] {
			items = append(items, api.UserConnection{Name: c.Name, VHost: c.VHost, User: c.User, Node: r.entryNode(c.ConnInfo)})
		}
	}
	return plain(r, items)
}

func deleteUserConnections(r *request, input input[ops.CloseReason]) error {
	if err := r.mayTouchUser(tagAdministrator); err != nil {
		return err
	}
	conns := slices.DeleteFunc(r.s.opt.Broker.ConnectionRefs(), func(c broker.ConnRef) bool { return c.User() != r.vars["user"] })
	return r.closeConnections(input, conns...)
}

// channelsOf lists the channels of connections.
func channelsOf(conns []broker.ConnRef) []broker.ChannelRef {
	channels := make([]broker.ChannelRef, 0, len(conns))
	for _, c := range conns {
		channels = c.AppendChannels(channels)
	}
	return channels
}

func listVHostChannels(r *request) error {
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	return plain(r, r.channelList(w, channelsOf(r.connections())))
}

func listChannels(r *request, input input[ops.VHostQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	return listingOf(channelsOf(inQueriedVHost(in.VHost, r.connections())),
		func(c *broker.ChannelRef) string { return stats.ChannelName(c.Connection().Info(), c.Number()) },
		func(c *broker.ChannelRef, need jsonview.Parts) api.Channel { return r.channel(w, new(c.View()), need) },
		func(c *broker.ChannelRef) string { return c.Connection().User() },
		func(c *broker.ChannelRef) string { return providedName(c.Connection().Info()) },
		func(c *broker.ChannelRef) string { return containerID(c.Connection().Info()) },
	).named("name", false).respond(r)
}

func (r *request) channelList(w *stats.View, channels []broker.ChannelRef) []api.Channel {
	items := make([]api.Channel, len(channels))
	for i := range channels {
		items[i] = r.channel(w, new(channels[i].View()), jsonview.AllParts)
	}
	return items
}

func (r *request) channel(w *stats.View, c *broker.ChannelView, need jsonview.Parts) api.Channel {
	shown := api.Channel{
		Number: c.Number, VHost: c.Connection.VHost, User: c.User, PerformedBy: c.User,
		Node: r.entryNode(c.Connection), State: "running", ConsumerCount: c.Consumers,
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
	return plain(r, r.channelList(w, conn.AppendChannels(nil)))
}

// channelOf finds the channel of the path, whose name is that of stats.ChannelName.
func (r *request) channelOf() (c broker.ChannelRef, exists bool) {
	name := r.vars["channel"]
	i := strings.LastIndex(name, " (")
	if i < 0 {
		return c, false
	}
	number, _ := strconv.ParseUint(strings.Trim(name[i:], " ()"), 10, 16)
	c, exists = r.s.opt.Broker.FindChannel(name[:i], uint16(number))
	return c, exists && stats.ChannelName(c.Connection().Info(), c.Number()) == name
}

func getChannel(r *request) error {
	c, exists := r.channelOf()
	if !exists {
		return missing(ops.ChannelNotFound)
	}
	if !r.seesUser(c.Connection().User()) {
		return notAuthorised("User not authorised to access object")
	}
	w, err := r.rates()
	if err != nil {
		return err
	}
	w.RLock()
	defer w.RUnlock()
	return r.ok(api.ChannelDetail{
		Channel: r.channel(w, new(c.View()), jsonview.AllParts), ConsumerDetails: r.consumers(c.Consumers()),
		Publishes: []any{}, Deliveries: []any{},
	})
}
