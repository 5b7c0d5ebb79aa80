package fmq1

// These ops exist only on a connection that has negotiated them. Elsewhere they are unknown ops, as
// Op.Known reports.
const (
	// OpAuth has an AuthStep of a SCRAM login.
	OpAuth Op = 0x0A
	// OpCompressed has other frames in its payload.
	OpCompressed Op = 0x0B
)

const (
	// CapSCRAM is the capability of OpAuth and Welcome.Auth.
	CapSCRAM = "scram"
	// CapZstd is the capability of OpCompressed.
	CapZstd = "zstd"
)

// The values of Auth.Mech that start a SCRAM login.
const (
	MechSCRAMSHA256 = "scram-sha-256"
	MechSCRAMSHA512 = "scram-sha-512"
)

// MaxDelivery is the largest Hello.MaxDelivery that has an effect. It covers the largest body that
// a broker can be configured to accept, with its header.
const MaxDelivery = 576 << 20
