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
	"github.com/firemq/firemq/session"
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
	s.Info.NamesAreLevels = s.hub.mapping == lossless
	s.Info.TimeoutFromLastAck = true
	s.Info.Properties = table.Table{{Name: "client_id", Value: table.StringValue(id)}}
	s.Open(login, func() error {
		s.vhost = s.hub.vhost(s.Conn.VHost(), s.Conn.State())
		if err := s.checkWill(c); err != nil {
			return err
		}
		return s.attach(id, claim{})
	})
	return nil
}

// checkWill discards a will that the user may not publish.
func (s *client) checkWill(c *wire.Connect) error {
	if c.Will == nil {
		return nil
	}
	err := s.validate(c.Will)
	if err == nil {
		err = s.mayPublish(c.Will.Topic)
		if !isDenial(err) {
			return err
		}
	}
	s.Log(slog.LevelWarn, "will discarded", "error", err)
	c.Will = nil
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
	case c.Will != nil && !s.hub.isSystemTopic(c.Will.Topic):
		return s.validate(c.Will)
	}
	return nil
}

// attach takes the session over and responds. It runs again after the permissions of a claim are
// checked, and when another connection that has the session has returned its messages.
func (s *client) attach(id string, checked claim) error {
	c, v := s.request, s.vhost
	requested, _ := c.Properties.Number(wire.SessionExpiry)
	if c.Version < wire.V5 && !c.CleanStart {
		requested = math.MaxUint32
	}
	expiry := min(requested, s.hub.maxExpiry())
	fresh := newSession(id, expiry > 0, expiry)
	s.chooseQueue(fresh)
	v.mu.Lock()
	if s.awaitTakeover(id) {
		v.mu.Unlock()
		return nil
	}
	if needed := s.claimOn(fresh); needed != checked && needed != (claim{}) {
		return s.checkClaim(needed, fresh)
	}
	present, err := s.acquire(fresh)
	v.mu.Unlock()
	if err != nil || s.session == nil {
		return err
	}
	s.Withhold(true)
	if err := s.resume(present); err != nil {
		return err
	}
	rebind := s.eachSubscription(&s.session.subscriptions.byFilter, bindUnits, s.resumeSubscription)
	return s.inTurns(rebind, func() error { return s.accept(present, expiry, requested) })
}

// accept applies the terms of the CONNECT to the session, and responds.
func (s *client) accept(present bool, expiry, requested uint32) error {
	c := s.request
	state := s.session
	if state.expiry, state.disconnected, state.will = expiry, 0, nil; c.Will != nil {
		state.will = copyMessage(c.Will)
	}
	s.vhost.mu.Lock()
	state.user = s.Conn.User()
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
	s.endTakeover()
	return nil
}

// acquire sets s.session, or suspends the connection until the session's owner has left or the session
// has ended. state becomes the session if there is none. vhost.mu must be held.
func (s *client) acquire(state *sessionState) (present bool, err error) {
	v, id, expiry := s.vhost, state.id, state.expiry
	old := v.session(id)
	switch {
	case old == nil || old.ending:
	case old.owner != nil:
		owner := old.owner
		owner.Do(func() { owner.Supersede(errTakenOver) })
	case s.request.CleanStart || v.queueDeleted(old):
		err = v.discard(old)
		s.Conn.AwaitState()
	default:
		err = v.expire(old)
	}
	if err != nil {
		return false, err
	}
	if old != nil && (old.owner != nil || old.ending) {
		old.waiting = append(old.waiting, s)
		s.Suspend()
		return false, nil
	}
	if present = v.session(id) != nil; !present {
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
	s.session = v.session(id)
	s.session.owner = s
	v.setDeadline(s.session, 0)
	if !v.hasQueue(s.session.queue) {
		s.session.queue = state.queue
	}
	v.online[s] = struct{}{}
	v.peakOnline = max(v.peakOnline, len(v.online))
	return present, nil
}

// resume restarts the session's own queue and its unacknowledged messages.
func (s *client) resume(present bool) error {
	state := s.session
	if e := s.Channel.Qos(uint16(s.window), true); e != nil {
		return e
	}
	if exists := s.vhost.hasQueue(state.queue); exists && present {
		if err := s.consumeOwnQueue(0); err != nil && !s.tolerates(err) {
			return err
		}
	} else if exists && (s.request.CleanStart || !state.persistent) { // imported without its session
		if err := s.discardQueue(state.queue); err != nil {
			return err
		}
	}
	for _, id := range state.flights.ordered() {
		s.enqueue(outgoing{resend: id})
	}
	return nil
}

// resumeSubscription restarts a subscription, which checks the user's current permissions.
func (s *client) resumeSubscription(sub *subscription) error {
	err := s.bind(sub)
	if err != nil && !s.tolerates(err) {
		return err
	}
	s.Lock()
	sub.denied = err != nil
	s.session.restricted = s.session.restricted || sub.denied
	s.Unlock()
	if sub.denied && !s.loggedDenial {
		s.loggedDenial = true
		s.Log(slog.LevelWarn, "subscription is no longer permitted; its messages are withheld", "filter", session.Clip(sub.filter), "error", err)
	}
	if sub.retainedDue != nil {
		s.enqueue(outgoing{retained: sub.retainedDue})
	}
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

// Discarded withdraws the will after a DISCONNECT, because the client has not failed.
func (s *client) Discarded(packet []byte) {
	if s.accepted && wire.Type(s.version, packet[0]) == wire.TypeDisconnect {
		if reason, _, err := wire.DecodeDisconnect(s.version, packet); err == nil && reason == wire.Success {
			s.session.will = nil
		}
	}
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
		s.vhost.publishWill(state, s.Conn, s.Channel)
	}
}

func (s *client) Left() {
	defer s.endTakeover()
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
	delete(v.online, s)
	v.closedBytes.add(s)
	v.retryAfter(state, errors.Join(v.save(state), v.expire(state)))
	state.wakeWaiting(nil)
}

func (s *client) mayPublish(topic string) error {
	p := s.hub.newPublish(s.Channel, &wire.Publish{Topic: topic}, "")
	defer p.Msg.Release()
	return endpoint.Err(s.Channel.CheckPublish(&p))
}
