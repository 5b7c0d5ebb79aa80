package ops

// ErrorHeader has the Code of every response of the API with a status of 400 or above.
const ErrorHeader = "FireMQ-Error"

// AMQPPortHeader in a request identifies the intended broker among several on one host. Another
// rabbitmq-server responds with the status 421.
const AMQPPortHeader = "FireMQ-AMQP-Port"

// Code identifies an error for programs, and never changes. It is independent of the status, which
// follows RabbitMQ: a missing user causes 404 on one path and 400 on another.
type Code string

// CodeDoc documents a code.
type CodeDoc struct {
	Code    Code
	Meaning string
}

// Codes lists all codes. It is immutable after initialization.
var Codes []CodeDoc

func code(c Code, meaning string) Code {
	Codes = append(Codes, CodeDoc{c, meaning})
	return c
}

var (
	InvalidRequest       = code("invalid_request", "The request has an invalid path, header, parameter or field.")
	InvalidJSON          = code("invalid_json", "The body is not a JSON object.")
	PageOutOfRange       = code("page_out_of_range", "The page starts beyond the end of the list.")
	Rejected             = code("rejected", "The broker has refused the operation, as it would over AMQP.")
	QueueLocked          = code("queue_locked", "The queue is exclusive to a connection.")
	NotClustered         = code("not_clustered", "The broker is not in a cluster.")
	NoBucket             = code("no_bucket", "Continuous backup is off.")
	LoginFailed          = code("login_failed", "The credentials are missing or were refused.")
	LoginThrottled       = code("login_throttled", "Too many logins have failed.")
	AccessDenied         = code("access_denied", "The user lacks a tag or a permission, or an ACL denies the operation.")
	CrossSite            = code("cross_site", "A page of another site has sent the request.")
	MethodNotAllowed     = code("method_not_allowed", "The path lacks the method, or a setting disables it.")
	NotAcceptable        = code("not_acceptable", "The header Accept excludes JSON.")
	UnsupportedMediaType = code("unsupported_media_type", "The body has the wrong Content-Type.")
	TooLarge             = code("too_large", "The body or the headers exceed their limit.")
	RequestTimeout       = code("request_timeout", "The request has arrived too slowly.")
	PreconditionFailed   = code("precondition_failed", "If-Match or If-None-Match has failed.")
	VHostProtected       = code("vhost_protected", "The vhost is protected from deletion.")
	WouldLoseMessages    = code("would_lose_messages", "The action exceeds max-lost, or needs consent to discard a message.")
	GroupNotEmpty        = code("group_not_empty", "The Kafka group has members.")
	MoveRunning          = code("move_running", "Another pass is moving messages into the queue.")
	NotWriter            = code("not_writer", "Another broker writes to the bucket.")
	TakeOverRefused      = code("take_over_refused", "Another broker is running, or offloaded messages would be lost.")
	BucketFailed         = code("bucket_error", "A request to the bucket has failed.")
	StillRunning         = code("still_running", "The timeout has passed, and the upload continues.")
	SSOFailed            = code("sso_failed", "A request to the identity provider has failed.")
	CheckFailed          = code("check_failed", "The health check has failed.")
	Unavailable          = code("unavailable", "The failure is temporary, so repeat the request.")
	Internal             = code("internal_error", "The broker's log has the cause.")

	PathNotFound            = code("path_not_found", "This broker has no such operation.")
	VHostNotFound           = code("vhost_not_found", "The vhost does not exist, or the user may not open it.")
	UserNotFound            = code("user_not_found", "There is no such user.")
	PermissionNotFound      = code("permission_not_found", "There is no such permission.")
	TopicPermissionNotFound = code("topic_permission_not_found", "There is no such topic permission.")
	QueueNotFound           = code("queue_not_found", "There is no such queue.")
	StreamNotFound          = code("stream_not_found", "There is no such stream.")
	SuperStreamNotFound     = code("super_stream_not_found", "There is no such super stream.")
	ExchangeNotFound        = code("exchange_not_found", "There is no such exchange.")
	BindingNotFound         = code("binding_not_found", "There is no such binding.")
	PolicyNotFound          = code("policy_not_found", "There is no such policy.")
	ParameterNotFound       = code("parameter_not_found", "There is no such parameter.")
	ConnectionNotFound      = code("connection_not_found", "There is no such connection.")
	ChannelNotFound         = code("channel_not_found", "There is no such channel.")
	NodeNotFound            = code("node_not_found", "There is no such node.")
	ShovelNotFound          = code("shovel_not_found", "There is no such shovel.")
	FederationLinkNotFound  = code("federation_link_not_found", "There is no such federation link.")
	GroupNotFound           = code("group_not_found", "There is no such Kafka group.")
	TopicNotFound           = code("topic_not_found", "There is no such Kafka topic.")
	PartitionNotFound       = code("partition_not_found", "There is no such Kafka partition.")
	TransactionNotFound     = code("transaction_not_found", "There is no such open Kafka transaction.")
	SessionNotFound         = code("session_not_found", "There is no such MQTT session.")
	ProfileNotFound         = code("profile_not_found", "There is no such profile.")
	DestinationNotFound     = code("destination_not_found", "The destination of a new binding, a copy or a move does not exist.")
	MessageNotFound         = code("message_not_found", "The message has left its place.")
	NotInTrash              = code("not_in_trash", "The trash has no such entry, or the destination of a restore does not exist.")
	NotFound                = code("not_found", "An object was deleted during the request.")
)
