package ops

var (
	GetCurrentUser = Op[None, CurrentUser]{
		ID: "getCurrentUser", Route: "GET /whoami", Access: Member, Local: true, Takes: Columns, WhileJoining: true,
		Summary: "Show the user of the request",
	}
	GetLoginMethods = Op[None, LoginMethods]{
		ID: "getLoginMethods", Route: "GET /auth", Access: Public, Local: true,
		Summary: "Show the choices of the login page",
	}
	LogIn = Op[Credentials, string]{
		ID: "logIn", Route: "POST /login", Access: Public, Local: true, Audit: AuditNever,
		Consumes: "application/x-www-form-urlencoded",
		Summary:  "Check a password and set a cookie",
	}
	LogOut = Op[None, None]{
		ID: "logOut", Route: "DELETE /login", Access: Public, Local: true, Audit: AuditNever,
		Summary: "Delete the login cookie",
	}
	ListLoginAttempts = Op[None, []LoginAttempts]{
		ID: "listLoginAttempts", Route: "GET /auth/attempts/{node}", Access: Monitoring, Takes: List,
		Summary: "Count logins by protocol",
	}
	DeleteLoginAttempts = Op[None, None]{
		ID: "deleteLoginAttempts", Route: "DELETE /auth/attempts/{node}", Access: Administrator,
		Summary: "Do nothing, because login counters cannot be reset",
	}
	ListLoginSources = Op[None, []Empty]{
		ID: "listLoginSources", Route: "GET /auth/attempts/{node}/source", Access: Monitoring,
		Summary: "List the sources of logins, which are not recorded",
	}
	DeleteLoginSources = Op[None, None]{
		ID: "deleteLoginSources", Route: "DELETE /auth/attempts/{node}/source", Access: Administrator,
		Summary: "Do nothing, because the sources of logins are not recorded",
	}
	HashPassword = Op[None, PasswordHash]{
		ID: "hashPassword", Route: "GET /auth/hash_password/{password}", Access: Administrator,
		Summary: "Hash a password",
	}
)

// CurrentUser is the user of a request.
type CurrentUser struct {
	Name     string   `json:"name"`
	Tags     []string `json:"tags"`
	Internal bool     `json:"is_internal_user"`
}

// LoginMethods tells the login page what to offer.
type LoginMethods struct {
	SessionTimeout float64         `json:"login_session_timeout,omitempty" doc:"In minutes"`
	NoPasswords    bool            `json:"no_passwords,omitempty"`
	OAuth          bool            `json:"oauth_enabled"`
	SSO            []LoginProvider `json:"sso,omitempty"`
}

// LoginProvider is a choice for single sign-on.
type LoginProvider struct {
	ID        string `json:"id"`
	Label     string `json:"label"`
	PortalURL string `json:"portal_url,omitempty"`
	LogoutURL string `json:"logout_url,omitempty"`
}

// Credentials are sent as a form.
type Credentials struct {
	Username string `json:"username" is:"expected"`
	Password string `json:"password" is:"expected secret"`
}

// LoginAttempts counts the logins of one protocol.
type LoginAttempts struct {
	Protocol  string `json:"protocol"`
	Attempts  uint64 `json:"auth_attempts"`
	Failed    uint64 `json:"auth_attempts_failed"`
	Succeeded uint64 `json:"auth_attempts_succeeded"`
}

// PasswordHash is a value for UserChange.PasswordHash.
type PasswordHash struct {
	Hash string `json:"ok"`
}
