package fire

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
)

var errExactUnsupported = fmt.Errorf("exact header types: %w by this broker version; upgrade the broker", errors.ErrUnsupported)

// ExactProperties returns the properties and headers in the form of AMQP 0-9-1. exact is true if
// Config.ExactTypes is set and the broker supports it. Otherwise the delivery mode is missing, and the
// headers have the types that Headers returns.
func (d *Delivery) ExactProperties() (p table.Properties, exact bool, err error) {
	if d.exact {
		list, _ := fmq1.AMQPProps(d.props)
		p, err = amqp.PropertyCodec{}.Decode(list)
		return p, true, err
	}
	if err := fmq1.DecodeProps(bytes.Clone(d.props), &p); err != nil {
		return p, false, err
	}
	p.Headers, err = fmq1.DecodeTable(bytes.Clone(d.headers))
	if len(p.Headers) > 0 {
		p.Has |= table.HasHeaders
	}
	return p, false, err
}

// exact reports whether the connection has negotiated fmq1.CapAMQPProps. mu held.
func (c *Client) exact() bool { return c.link != nil && c.link.exact }

// exactProps returns the props map of a message for a client with Config.ExactTypes.
func (m *Message) exactProps(c *Config) ([]byte, error) {
	if !c.ExactTypes || m.Exact == nil || !m.Properties.empty() || len(m.Headers) > 0 {
		return nil, invalid("Config.ExactTypes and Message.Exact need each other, and exclude Properties and Headers")
	}
	if !c.Reconnect.Off { // the next broker could be older, and would misread a resent frame
		return nil, invalid("Message.Exact needs Reconnect.Off")
	}
	if err := m.Exact.Headers.Validate(); err != nil {
		return nil, invalid("headers: %v", err)
	}
	p := m.Exact
	for _, s := range []string{p.ContentType, p.ContentEncoding, p.CorrelationID, p.ReplyTo, p.MessageID, p.Type, p.UserID, p.AppID, p.ClusterID} {
		if len(s) > fmq1.MaxName { // the codec would cut it
			return nil, invalid("a property of %d bytes is longer than %d", len(s), fmq1.MaxName)
		}
	}
	return fmq1.AppendAMQPProps(nil, amqp.PropertyCodec{}.Append(nil, p)), nil
}
