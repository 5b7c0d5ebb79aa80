package mgmt

// SSO configures single sign-on for the UI. The zero value is off.
type SSO struct{}
