package kafka

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// The APIs in this file are advertised only to refuse them with a reason. Some clients send them
// without looking at ApiVersions, and would report nothing but a closed connection. No client retries
// these error codes. APIs that clients use only because they are advertised, such as
// OffsetForLeaderEpoch, must not be added.

var errDelegation = wire.Errorf(wire.DelegationTokenAuthDisabled,
	"FireMQ does not support delegation tokens; log in with a password or an OAuth 2 token")

// maxExplained is how many items of a response get an error message. The others have only the code,
// so that a response stays about as small as its request.
const maxExplained = 100

// explain returns the error fields of the item at a position in a response.
func explain(e *wire.Error, position int) (code int16, message *string) {
	if e != nil && position >= maxExplained {
		return e.Code, nil
	}
	return e.Fields()
}

// unsupportedAPI explains a request that is not in the table. The first bytes of another protocol
// can have the place of a valid key, but they make a size that no Kafka client sends.
func unsupportedAPI(key kmsg.Key, size uint32) error {
	const minHeader = 8
	name := key.Name()
	if name == kmsg.NameForKey(-1) || size < minHeader || size > maxProduce {
		return fmt.Errorf("unsupported request with API key %d; check that the client speaks Kafka and that its TLS setting matches the listener", key)
	}
	return fmt.Errorf("unsupported request with API key %d: FireMQ does not support %s; turn off the client's feature that sends it", key, name)
}

func (s *Session) createDelegationToken(*kmsg.CreateDelegationTokenRequest) {
	s.respond(&kmsg.CreateDelegationTokenResponse{ErrorCode: s.refused(errDelegation).Code})
}

func (s *Session) renewDelegationToken(*kmsg.RenewDelegationTokenRequest) {
	s.respond(&kmsg.RenewDelegationTokenResponse{ErrorCode: s.refused(errDelegation).Code})
}

func (s *Session) expireDelegationToken(*kmsg.ExpireDelegationTokenRequest) {
	s.respond(&kmsg.ExpireDelegationTokenResponse{ErrorCode: s.refused(errDelegation).Code})
}

func (s *Session) describeDelegationTokens(*kmsg.DescribeDelegationTokenRequest) {
	s.respond(&kmsg.DescribeDelegationTokenResponse{ErrorCode: s.refused(errDelegation).Code})
}
