package mqtt

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/flow"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// versionNames are spelled as in RabbitMQ's API.
var versionNames = [...]string{wire.V31: "3-1-0", wire.V311: "3-1-1", wire.V5: "5-0"}

var errTakenOver = wire.Errorf(wire.SessionTakenOver, "another connection uses the same client ID")

func (s *client) connect(packet []byte) error {
	c := new(wire.Connect)
	err := c.Decode(bytes.Clone(packet))
	s.version, s.bridge, s.request = c.Version, c.Bridge, c
	limit := func(id byte, most int) int {
		if n, ok := c.Properties.Number(id); ok {
			return int(min(n, uint32(most)))
		}
		return most
	}
	s.window, s.maxPacket = limit(wire.ReceiveMaximum, s.hub.opt.Prefetch), limit(wire.MaximumPacketSize, wire.MaxPacket)
	aliases, _ := c.Properties.Number(wire.TopicAliasMaximum)
	s.aliasLimit = min(int(aliases), maxAliases)
	if err = cmp.Or(err, s.validateConnect(c)); err != nil {
		return err
	}
	id := strings.Clone(c.ClientID)
	if id == "" {
		id = "auto" + rand.Text()[:19]
	}
	login := &endpoint.Login{User: c.User, Password: c.Password, Anonymous: !c.HasCredentials, ClientID: id, Version: versionNames[c.Version]}
	s.Info.VHost, login.User = s.chooseVHost(c.User)
	s.Info.ClientID, s.Info.Heartbeat = s.hub.mapping.permissionVariable(id), c.KeepAlive
	s.Info.Properties = table.Table{{Name: "client_id", Value: table.StringValue(id)}}
	s.Open(login, func() error {
		if s.vhost = s.hub.vhost(s.Conn.VHost(), s.Conn.State()); c.Will != nil {
			if err := s.mayPublish(c.Will.Topic); err != nil {
				return err
			}
		}
		return s.attach(id)
	})
	return nil
}

// chooseVHost returns the vhost, or "" for the default, and the user name without a "VHOST:" that
// selects it. As in RabbitMQ, the mappings precede that prefix only for a client with a
// certificate.
func (s *client) chooseVHost(login string) (vhost, user string) {
	if _, port, err := net.SplitHostPort(fmt.Sprint(s.Info.Local)); err == nil {
		vhost = s.Broker.MappedVHost(broker.VHostByPort, port)
	}
	names := s.Broker.CertificateUsers(s.Certificate())
	for _, name := range slices.Backward(names) {
		vhost = cmp.Or(s.Broker.MappedVHost(broker.VHostByCertificate, name), vhost)
	}
	if i := strings.LastIndexByte(login, ':'); i >= 0 && (vhost == "" || cmp.Or(names...) == "") {
		return strings.Clone(login[:i]), login[i+1:]
	}
	return vhost, login
}

func (s *client) validateConnect(c *wire.Connect) error {
	_, hasMethod := c.Properties.Number(wire.AuthMethod)
	_, hasData := c.Properties.Number(wire.AuthData)
	switch {
	case hasMethod:
		return wire.Errorf(wire.BadAuthMethod, "enhanced authentication is not supported; send a password or token")
	case hasData:
		return wire.Errorf(wire.ProtocolError, "authentication data requires an authentication method")
	case c.ClientID == "" && !c.CleanStart && c.Version < wire.V5:
		return wire.Errorf(wire.InvalidClientID, "a persistent session needs a client ID")
	case c.Will != nil:
		return s.validate(c.Will)
	}
	return nil
}

// attach takes the session over and responds. If another connection has it, attach runs again when
// that connection has returned its messages.
func (s *client) attach(id string) error {
	c := s.request
	requested, _ := c.Properties.Number(wire.SessionExpiry)
	if c.Version < wire.V5 && !c.CleanStart {
		requested = math.MaxUint32
	}
	expiry := min(requested, s.hub.maxExpiry())
	present, err := s.acquire(id, c.CleanStart, expiry)
	if err != nil || s.session == nil {
		return err
	}
	s.Withhold(true)
	if err := s.resume(present); err != nil {
		return err
	}
	state := s.session
	if state.expiry, state.disconnected, state.will = expiry, 0, nil; c.Will != nil {
		state.will = copyMessage(c.Will)
	}
	s.vhost.mu.Lock()
	s.expiry, s.will = expiry, state.will
	s.vhost.mu.Unlock()
	if err := s.vhost.save(state); err != nil {
		return err
	}
	if state.persistent {
		s.Conn.AwaitState()
	}
	s.Reply(s.connack(present, expiry != requested))
	s.accepted, s.request = true, nil
	s.SetHeartbeat(math.MaxInt64, time.Duration(c.KeepAlive)*1500*time.Millisecond)
	s.Notify()
	return nil
}

// acquire sets s.session, or suspends the connection until the session's owner has left.
func (s *client) acquire(id string, clean bool, expiry uint32) (present bool, err error) {
	v, state := s.vhost, newSession(id, expiry > 0, expiry)
	s.chooseQueue(state)
	if err := s.lockPermitted(state, clean); err != nil {
		return false, err
	}
	defer v.mu.Unlock()
	old := v.sessions[id]
	switch {
	case old == nil:
	case old.owner != nil:
		owner := old.owner
		old.waiting = append(old.waiting, s)
		s.Suspend()
		owner.Do(func() { owner.Evict(errTakenOver) })
		return false, nil
	case clean || s.queueDeleted(old):
		err = v.discard(old)
		s.Conn.AwaitState()
	default:
		err = v.expire(old)
	}
	if err != nil {
		return false, err
	}
	if present = v.sessions[id] != nil; !present {
		if limit := s.hub.opt.MaxSessions; expiry > 0 && v.persistent >= limit {
			return false, wire.Errorf(wire.QuotaExceeded, "the vhost has %d persistent sessions; raise mqtt.max_sessions", limit)
		}
		if expiry > 0 && s.Broker.Budget().Alarm()&flow.Memory != 0 {
			return false, wire.Errorf(wire.QuotaExceeded, "cannot create a persistent session during a memory alarm; retry later")
		}
		state.user = s.Conn.User()
		if err := v.save(state); err != nil {
			return false, err
		}
		v.add(state)
	}
	s.session = v.sessions[id]
	s.session.owner = s
	if !v.hasQueue(s.session.queue) {
		s.session.queue = state.queue
	}
	v.online++
	v.peakOnline = max(v.peakOnline, v.online)
	return present, nil
}

// queueDeleted reports whether an operator has ended a session by deleting its queue.
func (s *client) queueDeleted(state *sessionState) bool {
	return state.subscriptions.usesOwnQueue() && !s.vhost.hasQueue(state.queue)
}

// resume restarts the subscriptions, which checks the user's current permissions.
func (s *client) resume(present bool) error {
	state := s.session
	if e := s.Channel.Qos(uint16(s.window), true); e != nil {
		return e
	}
	if exists := s.vhost.hasQueue(state.queue); exists && present {
		if err := s.consumeOwnQueue(0); err != nil {
			return err
		}
	} else if exists && (s.request.CleanStart || !state.persistent) { // imported without its session
		if _, e := s.Conn.DeleteQueue(state.queue, false, false); e != nil {
			return e
		}
	}
	for _, id := range state.flights.ordered() {
		s.enqueue(outgoing{resend: id})
	}
	for _, sub := range state.subscriptions.byFilter {
		if err := s.bind(sub); err != nil {
			return err
		}
		if sub.retainedDue > 0 {
			s.enqueue(outgoing{retainedFor: sub.filter})
		}
	}
	s.vhost.mu.Lock()
	defer s.vhost.mu.Unlock()
	state.user = s.Conn.User()
	return nil
}

func (s *client) connack(present, expiryChanged bool) []byte {
	head := []byte{0, wire.Success}
	if present && s.version > wire.V31 {
		head[0] = 1
	}
	var properties []byte
	if expiryChanged {
		properties = wire.AppendNumber(properties, wire.SessionExpiry, s.session.expiry)
	}
	if s.request.ClientID == "" {
		properties = wire.AppendText(properties, wire.AssignedClientID, s.session.id)
	}
	properties = wire.AppendNumber(properties, wire.ReceiveMaximum, receiveMaximum)
	properties = wire.AppendNumber(properties, wire.TopicAliasMaximum, maxAliases)
	properties = wire.AppendNumber(properties, wire.MaximumPacketSize, uint32(s.MaxBody()))
	return wire.Packet(s.version, wire.TypeConnack, head, properties, nil)
}

func (s *client) disconnect(packet []byte) error {
	reason, properties, err := wire.DecodeDisconnect(s.version, packet)
	if err != nil {
		return err
	}
	if expiry, ok := properties.Number(wire.SessionExpiry); ok && expiry > 0 && s.session.expiry == 0 {
		return wire.Errorf(wire.ProtocolError, "DISCONNECT cannot set a session expiry if that of CONNECT was 0")
	} else if ok {
		s.session.expiry = min(expiry, s.hub.maxExpiry())
	}
	if reason == wire.Success {
		s.session.will = nil
	}
	s.Finish(nil)
	return nil
}

func (s *client) Leaving() {
	state := s.session
	if !s.accepted || state.will == nil {
		return
	}
	if s.Conn.InHandover() { // the client has not failed
		state.will = nil
	} else if err := s.mayPublish(state.will.Topic); err != nil {
		s.Log(slog.LevelWarn, "will not published", "error", err)
		state.will = nil
	} else if state.willDelay() == 0 {
		s.vhost.publishWill(state, s.Channel)
	}
}

func (s *client) Left() {
	state, v := s.session, s.vhost
	if state == nil {
		return
	}
	s.dropBacklog()
	state.flights.disconnect()
	state.disconnected = cmp.Or(state.disconnected, s.hub.broker.Now())
	v.mu.Lock()
	defer v.mu.Unlock()
	state.owner = nil
	v.online--
	v.closedBytes.add(s)
	v.logPostponed(state, errors.Join(v.save(state), v.expire(state)))
	for _, next := range state.waiting {
		next.Unsuspend(func() error { return next.attach(state.id) })
	}
	state.waiting = nil
}

func (s *client) mayPublish(topic string) error {
	p := s.hub.newPublish(s.Channel, &wire.Publish{Topic: topic}, "")
	defer p.Msg.Release()
	return endpoint.Err(s.Channel.CheckPublish(&p))
}
