package stomp

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/session/internal/endpoint"
)

func (s *client) connect(f *wire.Frame) error {
	offered := strings.Split(strings.ReplaceAll(cmp.Or(f.Get("accept-version"), "1.0"), " ", ""), ",")
	for s.version = wire.V12; !slices.Contains(offered, s.version.String()); s.version-- {
		if s.version == wire.V10 {
			return wire.Errorf("Version mismatch", "supported versions are 1.0, 1.1 and 1.2")
		}
	}
	clientSends, clientWants, _ := strings.Cut(cmp.Or(f.Get("heart-beat"), "0,0"), ",")
	receive, okReceive := heartbeat(clientSends)
	send, okSend := heartbeat(clientWants)
	if !okReceive || !okSend {
		return wire.Errorf("Invalid header", "heart-beat must be two numbers of milliseconds, such as 10000,10000")
	}
	login := &endpoint.Login{User: strings.Clone(f.Get("login")), Password: strings.Clone(f.Get("passcode")), Version: s.version.String()}
	login.Anonymous = login.User == "" && login.Password == ""
	s.Info.VHost, s.Info.Heartbeat = strings.Clone(f.Get("host")), uint16(min(receive/time.Second, math.MaxUint16))
	s.Open(login, func() error {
		s.id = "session-" + rand.Text()[:22]
		s.Lock()
		s.Stage(wire.AppendFrame(nil, wire.V10, "CONNECTED", "",
			"server", s.Broker.Product()+"/"+s.Broker.ProductVersion(s.release), "session", s.id,
			"heart-beat", fmt.Sprint(send.Milliseconds(), ",", receive.Milliseconds()), "version", s.version.String()))
		s.Unlock()
		s.SetHeartbeat(cmp.Or(send/2, math.MaxInt64), cmp.Or(receive*5/2, math.MaxInt64))
		return nil
	})
	return nil
}

// heartbeat converts an offer to whole seconds, at least one. 0 is none.
func heartbeat(text string) (time.Duration, bool) {
	ms, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
	return time.Duration(max(ms/1000, min(ms, 1))) * time.Second, err == nil
}
