package conformance

import "testing"

// A driver in a browser or on a busy machine can pause for longer than a message's delay.
// A correct SDK must pass all the same.
func TestSlowDriverPassesDelayScenarios(t *testing.T) {
	t.Parallel()
	_, driver := build(t)
	const pauseBeforePublish = `while IFS= read -r command; do
		case $command in *'"op":"publish"'*) sleep 0.7 ;; esac
		printf '%s\n' "$command"
	done | `
	for _, scenario := range []string{"delayed-message", "delayed-until"} {
		t.Run(scenario, func(t *testing.T) {
			runScenarios(t, pauseBeforePublish+`"`+driver+`"`, "fire", "", "--only", scenario)
		})
	}
}
