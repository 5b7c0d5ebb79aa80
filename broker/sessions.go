package broker

const (
	// ProtocolAMQP10 is the ConnInfo.Protocol of AMQP 1.0, as RabbitMQ's API spells it.
	ProtocolAMQP10 = "AMQP 1-0"
	// ContainerID is the field of ConnInfo.Properties that has an AMQP 1.0 client's container ID.
	ContainerID = "container_id"
)

// NodeName returns Options.Node.
func (b *Broker) NodeName() string { return b.opt.Node }

// SessionView is one AMQP 1.0 session.
type SessionView struct {
	Channel                              uint16
	HandleMax                            uint32
	NextIncomingID, IncomingWindow       uint32
	NextOutgoingID, RemoteIncomingWindow uint32
	Unsettled                            int        // deliveries to the client
	Incoming, Outgoing                   []LinkView // as seen from the broker
}

// LinkView is one AMQP 1.0 link.
type LinkView struct {
	Name, Address                 string
	Queue                         string // of an outgoing link
	SettleMode                    string // the sender's: "settled", "unsettled" or "mixed"
	MaxMessageSize                uint64 // 0: no limit
	Handle, DeliveryCount, Credit uint32
}

// SessionLister is implemented by the Peer of an AMQP 1.0 connection.
type SessionLister interface {
	// Sessions waits for the connection's reader, and must not be called on it.
	Sessions() []SessionView
}

// Sessions lists the AMQP 1.0 sessions of a connection from Connections.
func (b *Broker) Sessions(info *ConnInfo) []SessionView {
	for _, c := range b.connections() {
		if lister, ok := c.peer.(SessionLister); ok && &c.info == info {
			return lister.Sessions()
		}
	}
	return nil
}
