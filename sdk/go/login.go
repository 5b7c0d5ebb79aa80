package fire

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/firelogin"
)

const compressionDeclined = "NOT_IMPLEMENTED - the broker declined zstd, so the connection is uncompressed; upgrade the broker, or see its log"

func (c *Config) loginOptions() firelogin.Options {
	return firelogin.Options{Auth: c.Auth, Compression: c.Compression}
}

func (c *Config) checkLogin() error {
	if err := c.loginOptions().Validate(); err != nil {
		return invalid("%v", err)
	}
	if c.CertificateLogin && c.loginOptions().SCRAM() {
		return invalid("a certificate login cannot use SCRAM; choose one of them")
	}
	return nil
}

func (c *Config) auth() fmq1.Auth {
	if c.CertificateLogin {
		return fmq1.Auth{Mech: "external"}
	}
	return fmq1.Auth{Mech: "plain", User: c.User, Pass: c.Password}
}

var errNotFire = errors.New("this is a port for AMQP 0-9-1; the FireMQ protocol has its own, 5673 by default")

// login says hello and waits for welcome.
func (l *link) login(c *Config) error {
	name := c.Name
	if name == "" {
		name = "firemq-go"
	}
	info := table.Table{}
	for _, kv := range [][2]string{{"name", name}, {"version", Version}, {"lang", "go"}} {
		info = append(info, table.Field{Name: kv[0], Value: table.Value{Kind: table.String, Str: kv[1]}})
	}
	for key, value := range c.ClientProperties {
		info.Set(key, table.StringValue(value))
	}
	if c.OnlyQueue != "" {
		info.Set(fmq1.OnlyQueueProperty, table.StringValue(c.OnlyQueue))
	}
	hello := fmq1.Hello{
		Ver: fmq1.Version, VHost: c.VHost, Auth: c.auth(),
		Heartbeat: uint32(c.Heartbeat / time.Second), Client: fmq1.AppendTable(nil, info),
		Caps: []string{
			"confirms", "credit", "mandatory", fmq1.CapPeek, fmq1.CapStreams, fmq1.CapRelease, fmq1.CapFlowPermits, fmq1.CapStreamID,
			fmq1.CapPeekPages,
		},
		MaxDelivery: fmq1.MaxDelivery,
	}
	if c.ExactTypes {
		hello.Caps = append(hello.Caps, fmq1.CapAMQPProps)
	}
	if c.OnlyQueue != "" {
		hello.Caps = append(hello.Caps, fmq1.CapOnlyQueue)
	}
	login := c.loginOptions().Begin(&hello)
	if _, err := l.conn.Write(fmq1.Append(c.preface(), fmq1.OpHello, &hello)); err != nil {
		return err
	}
	for {
		f, err := l.await()
		if err != nil {
			if bytes.HasPrefix(l.in.buf[l.in.r:l.in.w], []byte("AMQP")) { // 0-9-1 4.2.2: the answer to a wrong header
				err = errNotFire
			}
			return err
		}
		switch f.Op {
		case fmq1.OpAuth:
			proof, err := login.Respond(f)
			if err != nil {
				return unverified(err)
			}
			if _, err := l.conn.Write(proof); err != nil {
				return err
			}
		case fmq1.OpWelcome:
			var w fmq1.Welcome
			if err := fmq1.Decode(f.Header, &w); err != nil {
				return err
			}
			if w.Ver != fmq1.Version {
				return fmt.Errorf("the broker speaks version %d of the protocol, this client %d", w.Ver, fmq1.Version)
			}
			if err := login.Verify(&w); err != nil {
				return unverified(err)
			}
			l.compressed = c.loginOptions().Zstd() && slices.Contains(w.Caps, fmq1.CapZstd)
			l.maxInput = max(w.MaxFrame, hello.MaxDelivery)
			l.hasStreams = slices.Contains(w.Caps, fmq1.CapStreams)
			l.exact = slices.Contains(w.Caps, fmq1.CapAMQPProps)
			l.canPeek = slices.Contains(w.Caps, fmq1.CapPeek)
			l.peeksPages = slices.Contains(w.Caps, fmq1.CapPeekPages)
			if c.OnlyQueue != "" && !slices.Contains(w.Caps, fmq1.CapOnlyQueue) { // it would route the messages
				return fmt.Errorf("OnlyQueue: %w by this broker version; upgrade the broker", errors.ErrUnsupported)
			}
			l.id, l.server = w.ConnID, w.Server.Name+" "+w.Server.Version
			l.maxFrame, l.heartbeat = w.MaxFrame, time.Duration(w.Heartbeat)*time.Second
			return nil
		case fmq1.OpError:
			var e fmq1.ServerError
			if err := fmq1.Decode(f.Header, &e); err != nil {
				return err
			}
			return serverError(&e)
		case fmq1.OpPing, fmq1.OpPong:
		default:
			return fmt.Errorf("the broker sent %s before welcome", f.Op)
		}
	}
}

// unverified makes a failed verification a refused login, which a reconnecting client reports.
func unverified(err error) error {
	return &ServerError{Code: fmq1.AccessRefused, Msg: "ACCESS_REFUSED - " + err.Error(), Fatal: true}
}
