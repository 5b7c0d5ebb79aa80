package main

import (
	"strings"
	"testing"
)

func TestUnknownCommandsGetASuggestion(t *testing.T) {
	for line, meant := range map[string]string{
		"docter":                       "doctor",
		"ctl declare-qeueu q":          "declare-queue",
		"ctl list-queues":              "list queues",
		"ctl list_queues":              "list queues",
		"ctl list-queues --all-vhosts": "list queues",
		"ctl queues":                   "list queues",
		"ctl show-queue q":             "list queues",
		"ctl show-policy p":            "list policies",
		"ctl show-topics":              "show-topic",
		"ctl purge_queue q":            "purge",
		"ctl undo":                     "trash restore",
		"ctl status":                   "overview",
		"ctl trash restor q --id 1":    "restore",
	} {
		got := runWith(t.Context(), nil, "", strings.Fields(line)...)
		if got.status != exitUsage || !strings.Contains(got.err, "did you mean "+meant+"?") {
			t.Errorf("%s: got %+v, want the suggestion %s", line, got, meant)
		}
	}
	got := runWith(t.Context(), nil, "", "ctl", "frobnicate")
	if got.status != exitUsage || strings.Contains(got.err, "did you mean") {
		t.Errorf("an unrelated word: got %+v", got)
	}
}

func TestUnknownPolicyKeysGetASuggestion(t *testing.T) {
	const refusal = "are not recognised policy settings"
	s := newCtlScript(t)
	s.want(1, `set-policy p ^q$ {"max-lenght":5}`, refusal, "did you mean max-length?")
	s.want(1, `set-policy p ^q$ {"max-lenght":5} --dry-run`, refusal, "did you mean max-length?")
	s.want(1, `set-policy p ^q$ {"x-message-ttl":5}`, "did you mean message-ttl?")
	s.want(1, `set-policy p ^q$ {"max-priority":5}`, "with the argument x-max-priority")
	s.want(1, `set-policy p ^q$ {"junk":5}`, "--help lists the keys")
	s.want(1, `set-operator-policy p ^q$ {"max-lenght":5}`, "did you mean max-length?")
	s.want(1, `set-operator-policy p ^q$ {"dead-letter-exchange":"x"}`, "use set-policy")
}

func TestHelpOfPoliciesIsTrue(t *testing.T) {
	s := newCtlScript(t)
	for verb, hasDeadLetters := range map[string]bool{"set-policy": true, "set-operator-policy": false} {
		help := s.want(0, verb+" --help", "\n  max-length ", "Examples:").out
		if strings.Contains(help, "\n  dead-letter-exchange ") != hasDeadLetters || strings.Contains(help, "max-priority") {
			t.Errorf("%s lists a wrong key:\n%s", verb, help)
		}
		for line := range strings.Lines(help) {
			if example, ok := strings.CutPrefix(line, "  firemq ctl "+verb+" "); ok && !strings.HasPrefix(example, "NAME") {
				s.want(0, verb+" "+strings.ReplaceAll(example, "'", ""))
			}
		}
		_, kinds, _ := strings.Cut(help, "objects that the policy applies to: ")
		kinds, _, _ = strings.Cut(kinds, " (default")
		for kind := range strings.SplitSeq(strings.Replace(kinds, " or ", ", ", 1), ", ") {
			s.want(0, verb+` p ^none$ {"max-length-bytes":5} --apply-to `+kind)
		}
	}
}
