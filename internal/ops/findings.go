package ops

import "github.com/firemq/firemq/mgmt/api"

// Report is api.Report with the fixes of its findings.
type Report struct {
	Status   string    `json:"status"`
	Findings []Finding `json:"findings"`
	LeftOut  int       `json:"left_out"`
}

// Finding adds the fixes to api.Finding. Programs may compare that type with == or use it as a map
// key. With a slice in it they would not compile, and a pointer would make equal findings differ.
type Finding struct {
	api.Finding
	Fixes []Fix `json:"fixes,omitempty" doc:"The commands in the order of the action, and then the pages"`
}

// Fix is either a command or a page of the UI.
type Fix struct {
	Command      []string `json:"command,omitempty" doc:"The arguments of firemq, without quoting"`
	Placeholders int      `json:"placeholders,omitempty" doc:"The number of arguments at the end that the operator must replace"`
	Text         string   `json:"text,omitempty" doc:"The command as the action has it, quoted for a POSIX shell"`
	Phrase       string   `json:"phrase,omitempty" doc:"The part of the action that a link to an equivalent page can replace"`
	LeadIn       string   `json:"lead_in,omitempty" doc:"The word that precedes such a link, such as Open"`
	Page         string   `json:"page,omitempty" doc:"A page of the UI, such as policies"`
}
