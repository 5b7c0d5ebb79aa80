// Package kafka has the parts of the Kafka protocol that FireMQ does not take from kmsg: error
// codes, request headers, Produce requests, record batches and both sides of Fetch. kmsg allocates in
// proportion to counts that the client declares, and copies the records of a response. Integers are
// big-endian or zigzag varints.
package kafka

import "fmt"

// The error codes of responses.
const (
	UnknownServerError          = -1
	OffsetOutOfRange            = 1
	CorruptMessage              = 2
	UnknownTopicOrPartition     = 3
	LeaderNotAvailable          = 5
	MessageTooLarge             = 10
	OffsetMetadataTooLarge      = 12
	CoordinatorNotAvailable     = 15
	InvalidTopic                = 17
	NotEnoughReplicas           = 19
	InvalidRequiredAcks         = 21
	IllegalGeneration           = 22
	InconsistentGroupProtocol   = 23
	InvalidGroupID              = 24
	UnknownMemberID             = 25
	InvalidSessionTimeout       = 26
	RebalanceInProgress         = 27
	InvalidCommitOffsetSize     = 28
	TopicAuthorizationFailed    = 29
	GroupAuthorizationFailed    = 30
	ClusterAuthorizationFailed  = 31
	InvalidTimestamp            = 32
	UnsupportedSASLMechanism    = 33
	IllegalSASLState            = 34
	UnsupportedVersion          = 35
	TopicAlreadyExists          = 36
	InvalidPartitions           = 37
	InvalidReplicationFactor    = 38
	InvalidReplicaAssignment    = 39
	InvalidConfig               = 40
	InvalidRequest              = 42
	PolicyViolation             = 44
	OutOfOrderSequenceNumber    = 45
	InvalidProducerEpoch        = 47
	SecurityDisabled            = 54
	StorageError                = 56
	SASLAuthenticationFailed    = 58
	DelegationTokenAuthDisabled = 61
	NonEmptyGroup               = 68
	GroupIDNotFound             = 69
	FetchSessionIDNotFound      = 70
	InvalidFetchSessionEpoch    = 71
	MemberIDRequired            = 79
	GroupMaxSizeReached         = 81
	FencedInstanceID            = 82
	ElectionNotNeeded           = 84
	NoReassignmentInProgress    = 85
	GroupSubscribedToTopic      = 86
	InvalidRecord               = 87
	ResourceNotFound            = 91
	DuplicateResource           = 92
	UnacceptableCredential      = 93
	UnknownTopicID              = 100
	FetchSessionTopicIDError    = 106
	FencedMemberEpoch           = 110
	UnreleasedInstanceID        = 111
	UnsupportedAssignor         = 112
	StaleMemberEpoch            = 113
	MismatchedEndpointType      = 114
	UnsupportedEndpointType     = 115
	InvalidRegularExpression    = 128
)

// Error is an error code with its explanation.
type Error struct {
	Code int16
	Text string
}

// Errorf returns a new Error.
func Errorf(code int16, format string, args ...any) *Error {
	return &Error{code, fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string { return e.Text }

// Fields returns the error code and the error message of a response. e may be nil.
func (e *Error) Fields() (code int16, message *string) {
	if e == nil {
		return 0, nil
	}
	const maxText = 1 << 10 // texts quote the client, and old versions have 16-bit lengths
	return e.Code, new(e.Text[:min(len(e.Text), maxText)])
}
