package ops

import (
	"github.com/firemq/firemq/internal/userevent"
	"github.com/firemq/firemq/mgmt/api"
)

var (
	ListUsers = Op[None, []api.User]{
		ID: "listUsers", Route: "GET /users", Access: Administrator, Takes: Pages,
		Summary: "List users",
	}
	ListUsersWithoutPermissions = Op[None, []api.User]{
		ID: "listUsersWithoutPermissions", Route: "GET /users/without-permissions", Access: Administrator, Takes: List,
		Summary: "List the users that may open no vhost",
	}
	GetUser = Op[None, api.User]{
		ID: "getUser", Route: "GET /users/{user}", Access: Administrator, Takes: Columns,
		Summary: "Show a user",
	}
	PutUser = Op[UserChange, None]{
		ID: "putUser", Route: "PUT /users/{user}", Access: Administrator, Statuses: createdOrChanged,
		Event:   userevent.Updated,
		Summary: "Create or replace a user",
	}
	DeleteUser = Op[None, None]{
		ID: "deleteUser", Route: "DELETE /users/{user}", Access: Administrator, Event: userevent.Deleted,
		Summary: "Delete a user and close its connections",
	}
	DeleteUsers = Op[UserNames, None]{
		ID: "deleteUsers", Route: "POST /users/bulk-delete", Access: Administrator, Body: LargeBody,
		Summary: "Delete several users",
	}
	ListPermissions = Op[None, []api.Permission]{
		ID: "listPermissions", Route: "GET /permissions", Access: Administrator, Takes: List,
		Summary: "List permissions",
	}
	ListVHostPermissions = Op[None, []api.Permission]{
		ID: "listVhostPermissions", Route: "GET /vhosts/{vhost}/permissions", Access: Administrator, Takes: List,
		Summary: "List the permissions in a vhost",
	}
	ListUserPermissions = Op[None, []api.Permission]{
		ID: "listUserPermissions", Route: "GET /users/{user}/permissions", Access: Administrator, Takes: List,
		Summary: "List a user's permissions",
	}
	GetPermission = Op[None, api.Permission]{
		ID: "getPermission", Route: "GET /permissions/{vhost}/{user}", Access: Administrator, Takes: Columns,
		Summary: "Show a user's permissions in a vhost",
	}
	PutPermission = Op[PermissionChange, None]{
		ID: "putPermission", Route: "PUT /permissions/{vhost}/{user}", Access: Administrator, Statuses: createdOrChanged,
		Event:   userevent.PermissionCreated,
		Summary: "Set a user's permissions in a vhost",
	}
	DeletePermission = Op[None, None]{
		ID: "deletePermission", Route: "DELETE /permissions/{vhost}/{user}", Access: Administrator,
		Event:   userevent.PermissionDeleted,
		Summary: "Remove a user's permissions in a vhost",
	}
	ListTopicPermissions = Op[None, []api.TopicPermission]{
		ID: "listTopicPermissions", Route: "GET /topic-permissions", Access: Administrator, Takes: List,
		Summary: "List topic permissions",
	}
	ListVHostTopicPermissions = Op[None, []api.TopicPermission]{
		ID: "listVhostTopicPermissions", Route: "GET /vhosts/{vhost}/topic-permissions", Access: Administrator,
		Takes:   List,
		Summary: "List the topic permissions in a vhost",
	}
	ListUserTopicPermissions = Op[None, []api.TopicPermission]{
		ID: "listUserTopicPermissions", Route: "GET /users/{user}/topic-permissions", Access: Administrator, Takes: List,
		Summary: "List a user's topic permissions",
	}
	GetTopicPermissions = Op[None, []api.TopicPermission]{
		ID: "getTopicPermissions", Route: "GET /topic-permissions/{vhost}/{user}", Access: Administrator, Takes: List,
		Summary: "Show a user's topic permissions in a vhost",
	}
	PutTopicPermission = Op[TopicPermissionChange, None]{
		ID: "putTopicPermission", Route: "PUT /topic-permissions/{vhost}/{user}", Access: Administrator,
		Statuses: createdOrChanged, Event: userevent.TopicPermissionCreated,
		Summary: "Set a user's topic permission on an exchange",
	}
	DeleteTopicPermissions = Op[None, None]{
		ID: "deleteTopicPermissions", Route: "DELETE /topic-permissions/{vhost}/{user}", Access: Administrator,
		Event:   userevent.TopicPermissionDeleted,
		Summary: "Remove a user's topic permissions in a vhost",
	}
	GetExchangeTopicPermissions = Op[None, []api.TopicPermission]{
		ID: "getExchangeTopicPermissions", Route: "GET /topic-permissions/{vhost}/{user}/{exchange}",
		Access: Administrator, Takes: List,
		Summary: "Show a user's topic permissions in a vhost, ignoring the exchange",
	}
	PutExchangeTopicPermission = Op[TopicPermissionChange, None]{
		ID: "putExchangeTopicPermission", Route: "PUT /topic-permissions/{vhost}/{user}/{exchange}",
		Access: Administrator, Statuses: createdOrChanged, Event: userevent.TopicPermissionCreated,
		Summary: "Set a user's topic permission on the exchange in the body",
	}
	DeleteExchangeTopicPermission = Op[None, None]{
		ID: "deleteExchangeTopicPermission", Route: "DELETE /topic-permissions/{vhost}/{user}/{exchange}",
		Access: Administrator, Event: userevent.TopicPermissionDeleted,
		Summary: "Remove a user's topic permission on an exchange",
	}
	ListUserLimits = Op[None, []LimitsOfUser]{
		ID: "listUserLimits", Route: "GET /user-limits", Access: Member, Takes: List,
		Summary: "List the limits of users",
	}
	GetUserLimits = Op[None, []LimitsOfUser]{
		ID: "getUserLimits", Route: "GET /user-limits/{user}", Access: Member, Takes: List,
		Summary: "Show a user's limits",
	}
	PutUserLimit = Op[Limit, None]{
		ID: "putUserLimit", Route: "PUT /user-limits/{user}/{limit}", Access: Administrator, NeedsJSON: true,
		Event:   userevent.Updated,
		Summary: "Set a user's limit", Manual: "#limits",
	}
	DeleteUserLimit = Op[None, None]{
		ID: "deleteUserLimit", Route: "DELETE /user-limits/{user}/{limit}", Access: Administrator,
		Event:   userevent.Updated,
		Summary: "Remove a user's limit",
	}
)

// UserChange is parsed like a user in definitions. Without a password or a hash, the user has no password.
type UserChange struct {
	Tags             Raw[api.Tags]                    `json:"tags" is:"expected audited"`
	Administrator    *bool                            `json:"administrator" is:"lenient audited" doc:"An older form that applies only without tags"`
	Password         *string                          `json:"password" is:"secret"`
	PasswordHash     *string                          `json:"password_hash" is:"secret"`
	HashingAlgorithm string                           `json:"hashing_algorithm" is:"audited"`
	SCRAM            Raw[api.SCRAM]                   `json:"firemq_scram" is:"secret"`
	Limits           Raw[map[string]int]              `json:"limits" is:"audited" doc:"Unchanged by default"`
	Permissions      Raw[map[string]PermissionChange] `json:"permissions" is:"audited" doc:"By vhost. They apply only to a new user."`
}

// UserNames may include users that do not exist.
type UserNames struct {
	Users []string `json:"users" is:"required audited"`
}

// PermissionChange has regular expressions for names. It is parsed like a permission in definitions.
type PermissionChange struct {
	Configure string `json:"configure" is:"required audited"`
	Write     string `json:"write" is:"required audited"`
	Read      string `json:"read" is:"required audited"`
}

// TopicPermissionChange has regular expressions for routing keys.
type TopicPermissionChange struct {
	Exchange string `json:"exchange" is:"required audited"`
	Write    string `json:"write" is:"required audited"`
	Read     string `json:"read" is:"required audited"`
}

// LimitsOfUser are the limits of one user.
type LimitsOfUser struct {
	User  string         `json:"user"`
	Value map[string]int `json:"value"`
}
